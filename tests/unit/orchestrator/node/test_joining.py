"""Retries and redirects of a node's requests to the managers."""

import asyncio
import ssl
from typing import Any

import pytest

from orchestrator.model.errors import Unavailable
from orchestrator.node import joining
from tests.support import virtual_time

DEADLINE_S = 0.5
MANAGERS = ("10.0.0.1:2377", "10.0.0.2:2377", "10.0.0.3:2377")


def fake_managers(monkeypatch: pytest.MonkeyPatch, responses: dict[str, bytes | str | None]) -> list[str]:
    """Give each manager a fixed response; returns the list that records the requested addresses."""
    requested: list[str] = []

    async def post_once(_: object, url: str, *rest: Any) -> bytes | str | None:
        del rest
        await asyncio.sleep(0)
        requested.append(url.removeprefix("https://").removesuffix("/raft"))
        return responses[requested[-1]]

    monkeypatch.setattr(joining, "_post_once", post_once)
    return requested


async def request_raft_membership() -> None:
    await joining.become_raft_member(MANAGERS, ssl.create_default_context(), DEADLINE_S)


@pytest.mark.parametrize(
    "responses",
    [
        (MANAGERS[1], None, None),
        (MANAGERS[1], MANAGERS[0], None),
        (MANAGERS[0], MANAGERS[0], MANAGERS[0]),
        (MANAGERS[1], MANAGERS[2], MANAGERS[0]),
    ],
    ids=["the leader refuses", "mutual redirects", "redirect to itself", "redirect cycle"],
)
def test_there_is_a_pause_after_every_round(responses: tuple[str | None, ...], monkeypatch: pytest.MonkeyPatch) -> None:
    requested = fake_managers(monkeypatch, dict(zip(MANAGERS, responses, strict=True)))
    with pytest.raises(Unavailable):
        virtual_time.run(request_raft_membership())
    rounds = DEADLINE_S / joining.RETRY_INTERVAL_S + 1
    assert len(MANAGERS) <= len(requested) <= len(MANAGERS) * rounds


def test_redirect_to_the_leader_is_followed_immediately(monkeypatch: pytest.MonkeyPatch) -> None:
    requested = fake_managers(monkeypatch, {MANAGERS[0]: MANAGERS[2], MANAGERS[2]: b""})
    virtual_time.run(request_raft_membership())
    assert requested == [MANAGERS[0], MANAGERS[2]]
