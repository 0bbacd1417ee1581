"""Replays a session recorded from Docker 26.1.5's swarm mode against ours, with the stock CLI.

`session.json` holds the output and exit status of its 155 commands, normalized by `normal_form`. `differences.json`
lists the intentional differences, each with its reason and, if deterministic, our result.
"""

from __future__ import annotations

import dataclasses
import json
import re
import shlex
from collections.abc import Callable, Mapping
from pathlib import Path
from string import Template
from typing import Any

import pytest

from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from tests.recorded.normal_form import normal_form

pytestmark = [pytest.mark.cluster, pytest.mark.soak]

_HERE = Path(__file__).parent
STEPS: list[dict[str, Any]] = json.loads((_HERE / "session.json").read_text())
DIFFERENCES: list[dict[str, Any]] = json.loads((_HERE / "differences.json").read_text())
COMMAND_SECONDS = "120"
# Read-only commands are retried until they match, because task timing varies on both engines.
RETRY_SECONDS = 20.0
_READ_ONLY = re.compile(r"docker (\w+ (ls|ps|inspect|logs)|info|version)\b")


@dataclasses.dataclass(frozen=True)
class Outcome:
    """A command's exit status and normalized output."""

    exit: int
    stdout: Any
    stderr: Any

    @classmethod
    def of(cls, written: Mapping[str, Any]) -> Outcome:
        """The outcome in an entry of either JSON file."""
        return cls(written["exit"], written["stdout"], written["stderr"])

    def resembles(self, other: Outcome) -> bool:
        """Whether the status and stderr match, and stdout has the same columns or at least the other's fields."""
        return (self.exit, self.stderr) == (other.exit, other.stderr) and _has_same_shape(self.stdout, other.stdout)


def _has_same_shape(printed: Any, other: Any) -> bool:
    if isinstance(printed, str) and isinstance(other, str):
        return printed.partition("\n")[0] == other.partition("\n")[0]
    (ours,), (theirs,) = printed, other
    return set(theirs) <= set(ours)


class Player:
    """Runs the session's commands on their nodes, and saves the output that later commands refer to."""

    def __init__(self, nodes: Mapping[str, Node]) -> None:
        self._nodes = nodes
        self._addresses = {name: node.address for name, node in nodes.items()}
        self._variables: dict[str, str] = dict(self._addresses)

    def play(self, step: Mapping[str, Any], expected: Outcome | None) -> Outcome:
        """Run a command. Retry a read-only command until it returns `expected` or times out."""
        last = self._run(step)
        if expected is None or last == expected or not _READ_ONLY.match(step["command"]):
            return last

        def attempt() -> Done[Outcome] | NotYet:
            nonlocal last
            last = self._run(step)
            return Done(last) if last == expected else NotYet("the output differs")

        try:
            return wait_until(attempt, what=step["command"], timeout=RETRY_SECONDS)
        except DeadlineExceeded:
            return last

    def _run(self, step: Mapping[str, Any]) -> Outcome:
        arguments = shlex.split(Template(step["command"]).safe_substitute(self._variables))
        command_line = shlex.join(["timeout", COMMAND_SECONDS, *arguments])
        if "stdin" in step:
            command_line = f"printf %s {shlex.quote(step['stdin'])} | {command_line}"
        container = self._nodes[step["on"]].container
        status, (output, error) = container.exec_run(["sh", "-c", command_line], demux=True)
        stdout, stderr = (output or b"").decode(), (error or b"").decode()
        if "keep_as" in step:
            self._variables[step["keep_as"]] = stdout.strip()
        return Outcome(status, normal_form(stdout, self._addresses), normal_form(stderr, self._addresses))


def test_every_command_matches_the_recording(
    nodes: dict[str, Node], record_property: Callable[[str, object], None]
) -> None:
    player = Player(nodes)
    ours = {each["number"]: Outcome.of(each) for each in DIFFERENCES if "exit" in each}
    varying = {each["number"] for each in DIFFERENCES} - set(ours)
    assert all(outcome != Outcome.of(STEPS[number]) for number, outcome in ours.items())
    unexpected = []
    as_recorded = 0
    for number, step in enumerate(STEPS):
        recorded = Outcome.of(step)
        expected = ours.get(number, recorded)
        actual = player.play(step, None if number in varying else expected)
        as_recorded += actual == recorded
        matches = actual.resembles(recorded) if number in varying else actual == expected
        if not matches:
            written = json.dumps({"number": number, **dataclasses.asdict(actual)})
            unexpected.append(f"{step['command']}\n  expected {expected}\n  got {written}")

    record_property("answered_as_recorded", as_recorded)
    assert not unexpected, f"{as_recorded} of {len(STEPS)} as recorded\n" + "\n".join(unexpected)
