"""The diagnosis of a load that gets no successful response before the change."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.load.first_responses import diagnose, has_success, missing_assets, warm_up_timeout
from pytest_swarm.runtime.messages import Dialect
from swarm_loadgen.record import MISSING_ASSET, ClientRecord, Shape


def ended(fate: str, status: int | None = None, **more: Any) -> ClientRecord:
    return ClientRecord("load1-000001", "n1:80", 0.0, 0.0, request_class=fate, status=status, **more)


@pytest.mark.parametrize(
    ("seen", "message"),
    [
        (
            ended("http-error", 307, shape=Shape(location="/login/")),
            "/ returns 307 to /login/; use path=, or expect=307 if that is correct",
        ),
        (
            ended("http-error", 404, path="/shop"),
            "/shop returns 404; use path=, or check the host name if a proxy routes by it",
        ),
        (
            ended("http-error", 200, error="without-text", detail="status 200, without 'Welcome to us'"),
            "/ returns 200 without the expected text; use path=, or change contains",
        ),
        (
            ended("truncated", 200, error="without-end", detail="status 200, ended without '[DONE]'"),
            "/ returns 200 without the expected ending; use path=, or change until",
        ),
        (ended("timed-out", 200), "/ returns 200, but the response is incomplete: timed-out; use path="),
        (ended("http-error", 422, method="POST"), "POST / returns 422; use headers= and body="),
        (ended("refused", error="ECONNREFUSED", detail="Errno 111"), "connection refused by n1:80; use port="),
        (ended("refused", error="EHOSTUNREACH", detail="no route"), "n1:80: refused, no route; use port="),
        (ended("reset"), "n1:80: reset, no detail; use port=, or scheme='https' if the service uses TLS"),
        (
            ended("http-error", error="SSLError", detail="wrong version number"),
            "n1:80: http-error, wrong version number; use scheme='http' if the service does not use TLS, or port=",
        ),
    ],
)
def test_the_diagnosis_names_the_failure_and_the_fix(seen: ClientRecord, message: str) -> None:
    assert str(diagnose([ended("timed-out"), seen, seen], has_locustfile=False)) == message


def test_no_keyword_is_blamed_for_a_user_s_locust_file() -> None:
    assert (
        str(diagnose([ended("http-error", 401)], has_locustfile=True))
        == "/ returns 401; check the requests of the locustfile"
    )


def test_a_failure_that_the_user_s_file_declares_is_reported() -> None:
    judged = ended("http-error", 200, error="AssertionError", detail="AssertionError: back to work")

    assert str(diagnose([judged], has_locustfile=True)) == (
        "/ returns 200: AssertionError: back to work; check the requests of the locustfile"
    )


def test_a_front_end_respells_settings_but_not_text_from_the_server() -> None:
    class Flags(Dialect):
        def use(self, setting: str, value: str) -> str:
            return f"--{setting} {value}".strip()

    redirect = ended("http-error", 308, shape=Shape(location="/{use.path}/path="))

    assert diagnose([redirect], has_locustfile=False).render(Flags()) == (
        "/ returns 308 to /{use.path}/path=; use --path, or --expect 308 if that is correct"
    )


def test_a_starting_service_gets_more_time_than_one_that_rejects_the_request() -> None:
    wrong, starting = [ended("http-error", 307)] * 2, [ended("http-error", 307), ended("http-error", 503)]

    assert (
        warm_up_timeout(wrong, has_locustfile=False)
        < warm_up_timeout(starting, has_locustfile=False)
        == warm_up_timeout(wrong, has_locustfile=True)
    )
    assert not has_success(wrong)
    assert has_success([*wrong, ended("answered", 200)])


def test_an_asset_has_settled_once_every_replica_may_have_served_it() -> None:
    records = [ended("http-error", 404, path="/a.css", error=MISSING_ASSET), *[ended("answered", path="/a.css")] * 3]

    assert missing_assets(records, replicas=1) == set()
    assert missing_assets(records, replicas=2) == {"/a.css"}
