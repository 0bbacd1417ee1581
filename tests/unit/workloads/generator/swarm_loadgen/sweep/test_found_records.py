"""A list finds a record only if it has that record."""

from unittest import mock

import pytest


@pytest.mark.parametrize(("listed", "is_found"), [([{"id": 6}, {"id": 7}], True), ([{"id": 6}], False)])
def test_a_successful_list_is_not_enough(monkeypatch, listed, is_found):
    monkeypatch.setenv("LOCUST_SKIP_MONKEY_PATCH", "1")  # or the import lets gevent patch this whole process
    from swarm_loadgen.sweep import created

    response = mock.MagicMock(ok=True, status_code=200, json=lambda: listed)
    response.__enter__.return_value = response
    monkeypatch.setattr(created.requests.Session, "get", lambda *_, **__: response)

    assert created._result_of(created._Read("http://127.0.0.1/notes", ("id", 7)), {}) == (is_found, 200)
