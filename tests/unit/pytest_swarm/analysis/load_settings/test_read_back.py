"""The rules of reading writes back."""

from __future__ import annotations

import re
from typing import Any

import pytest

from pytest_swarm.analysis.audits.writes import audit_writes
from pytest_swarm.analysis.load_settings.settings import BadLoad, parse_settings
from swarm_loadgen.read_rules import Evidence, control_path, read_path
from swarm_loadgen.write_record import WriteRecord


@pytest.mark.parametrize(
    ("keywords", "message"),
    [
        ({"read_back": "/orders", "body": "{id}"}, "read_back is '/orders': expected a path such as /orders/{id}"),
        ({"read_back": "/{id}/{name}?key=secret", "body": "{id}"}, "read_back is '/{id}/{name}': expected"),
        ({"read_back": "/{id}", "body": "x"}, "needs a marker in each write: put {id} in body or in the path"),
        ({"read_back": "{location}", "body": "x"}, "or add read_back_contains="),
        ({"read_back": "/{id}", "body": "{id}", "read_back_timeout": 0}, "read_back_timeout is 0: expected 0.1 to"),
        ({"read_back_contains": "done"}, "read_back_contains needs read_back="),
        ({"read_back": "/{id}", "locustfile": "users.py"}, "defines its own requests: remove read_back"),
    ],
)
def test_bad_settings_are_refused(keywords: dict[str, Any], message: str) -> None:
    with pytest.raises(BadLoad, match=re.escape(message)):
        parse_settings(keywords)


@pytest.mark.parametrize(
    ("template", "location", "body", "path", "control"),
    [
        ("/orders?name={id}", "", "", "/orders?name=mark", "/orders?name=none"),
        ("{location}", "https://shop.example/orders/7?v=1#top", "", "/orders/7?v=1", "/orders/other"),
        ("{location}/state", "7", "", "/api/7/state", "/api/7/other"),
        ("/orders/{json.items.0.id}", "", '{"items": [{"id": "a/b c"}]}', "/orders/a%2Fb%20c", "/orders/other"),
        ("{json.url}", "", '{"url": "/jobs/7\\r\\nX: y"}', "/jobs/7%0D%0AX:%20y", "/jobs/other"),
    ],
)
def test_the_path_of_a_read(template: str, location: str, body: str, path: str, control: str) -> None:
    assert read_path(template, "mark", "/api/orders", location, body) == path
    assert control_path(template, path, "none", "other") == control


@pytest.mark.parametrize("body", ["", "[]", '{"id": null}', '{"id": {}}', '{"id": "http://[x"}'])
def test_a_response_without_a_usable_id(body: str) -> None:
    assert read_path("{json.id}", "mark", "/", "", body) in (None, "/")


def test_a_reused_id_is_not_taken_for_the_write() -> None:
    evidence = Evidence("done")

    assert [evidence.copies(200, text, "mark") for text in ("mark queued", "MARK done", "other done")] == [0, 1, 0]


def test_an_error_page_acknowledges_nothing_and_a_repeated_marker_is_no_duplicate() -> None:
    writes = [WriteRecord(str(n), "", 0, is_acknowledged=True, copies=each) for n, each in enumerate([0, 2, 2, 3, 4])]

    audit = audit_writes(writes, 30, 0, failed={"0"})

    assert (audit.acknowledged, audit.lost, audit.duplicated) == (4, 0, 1)
