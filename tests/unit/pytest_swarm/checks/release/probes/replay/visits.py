"""Records a client's visit to an application that is a function, and replays it against two of its versions."""

from __future__ import annotations

import functools
import json
from collections.abc import Callable
from typing import Any

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.checks.release.probes.replay.control import around_writes, establish_control
from pytest_swarm.checks.release.probes.replay.replayer import Attempt, Replayer, ReplayRouting, Send
from pytest_swarm.checks.release.probes.replay.steps import secrets_of, steps_of
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.masking import Mask

ORIGIN = "https://shop.example"
Client = Callable[..., Response]
Findings = dict[str, tuple[Outcome, str]]


def reply(document: Any, status: int = 200, cookie: str = "") -> Response:
    headers = (("Content-Type", "application/json"), *[("Set-Cookie", cookie)] * bool(cookie))
    return Response(status, headers=headers, body=json.dumps(document).encode())


def page(text: str = "") -> Response:
    return Response(200, headers=(("Content-Type", "text/html"),), body=f"<html>{text}</html>".encode())


def to(location: str, status: int = 302) -> Response:
    return Response(status, headers=(("Location", location),))


class Visit:
    """`application` takes a version and a request. The client sends a POST if it passes a document."""

    def __init__(self, application: Callable[[int, Request], Response], visit: Callable[[Client], object]) -> None:
        self.versions: dict[int, Send] = {each: functools.partial(application, each) for each in (1, 2)}
        exchanges = []

        def client(target: str, document: Any = None, method: str = "", **headers: str) -> Response:
            body = b"" if document is None else json.dumps(document).encode()
            named = tuple((name.replace("_", "-"), value) for name, value in headers.items())
            request = Request(method or ("POST" if body else "GET"), target, headers=named, body=body)
            exchanges.append((request, application(1, request)))
            return exchanges[-1][1]

        visit(client)
        steps, _ = steps_of(exchanges)
        self.replayer = Replayer(steps, Mask.of(secrets_of(*(request for request, _ in exchanges))), ORIGIN)
        self.control = establish_control(self.replayer, steps, self.versions[1], can_log_in=True)
        self.excluded = {" ".join(step.name): why.detail for step, why in self.control.excluded.items()}

    def attempts(self, writes: int, reads: int) -> list[Attempt]:
        old, new = self.versions.values()
        steps = around_writes(self.control.steps) if writes < reads else self.control.steps
        return self.replayer.replay(
            steps, ReplayRouting(self.versions[writes], self.versions[reads], {old: new, new: old})
        )

    def findings(self, writes: int, reads: int) -> Findings:
        """Return the outcome and the detail of each route that has not simply passed."""
        found = (each for each in self.attempts(writes, reads) if each.judgement.outcome is not Outcome.PASSED)
        return {" ".join(each.step.name): (each.judgement.outcome, each.judgement.detail) for each in found}

    def failed(self, writes: int, reads: int) -> list[str]:
        return [name for name, (outcome, _) in self.findings(writes, reads).items() if outcome is Outcome.FAILED]
