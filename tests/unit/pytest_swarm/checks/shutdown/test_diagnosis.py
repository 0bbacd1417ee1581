"""Each rule has a stop that fires it, and a near miss for each of its conditions."""

from __future__ import annotations

from collections.abc import Iterator
from types import ModuleType

import pytest

from pytest_swarm.checks.shutdown import diagnosis
from pytest_swarm.checks.shutdown.observation import FailedRequest, SuspendedRequest
from pytest_swarm.checks.shutdown.processes import ObservedProcess
from tests.support.mutations import mutants
from tests.unit.pytest_swarm.checks.shutdown.observations import (
    NODE,
    at_dependency,
    clean,
    cut,
    cutting_suspensions,
    serving_until_killed,
    tree,
)

GRACE = 10.0
KILLED = {"was_killed": True, "exit_seconds": GRACE}
SHELL = tree("sh start", NODE)
NPM = tree("npm start", NODE)
DEAF = tree(NODE, handles=False)
WITH_TIMEOUT = tree("server --graceful-timeout 2")
POOL = "java.sql.SQLException: HikariDataSource HikariDataSource (HikariPool-1) has been closed."
TIMED_OUT = "ERROR: Cancel 1 running task(s), timeout graceful shutdown exceeded"
CUT = cut().failures[0]
LATE_CUT = FailedRequest(2.98, 2.99, 3.0, 0, False, previous=2.9)


def error(after: float = 0.01) -> FailedRequest:
    return FailedRequest(-0.01, -0.005, after, 500, True)


def sleeping(seconds: float) -> dict[str, object]:
    return {"later_processes": (ObservedProcess(9, 1, ("sleep", str(seconds)), False, False),)}


def accepting(seconds: float) -> dict[str, object]:
    return {"last_listening": seconds, "last_new": seconds}


def released_and_cut(after: float) -> dict[str, object]:
    return {"suspensions": (SuspendedRequest("head", -0.3, after, True, 0),)}


IN_SERVER = {
    "cuts at once": (cut(), "exits-at-once"),
    "cuts at once, and stays": (cutting_suspensions(**KILLED), "exits-at-once"),
    "cuts a slow route at once, and stays": (cut(latency=6.0, **KILLED), "exits-at-once"),
    "waits only for the query": (at_dependency(0), "exits-at-once"),
    "gives up on a slow client": (cutting_suspensions(after=3.0), "own-timeout"),
    "gives up, and stays": (cutting_suspensions(after=3.0, **KILLED), "own-timeout"),
    "gives up on a slow route": (cut(after=3.0, latency=4.0), "own-timeout"),
    "gives up with an error": (cut(after=3.0, latency=4.0, logged="KeyError: 1"), "unexplained"),
    "the same in a known server": (cutting_suspensions(tree("gunicorn"), 3.0, logged="ERROR"), "own-timeout"),
    "the same in one without a timeout": (cutting_suspensions(tree("daphne"), 3.0, logged="ERROR"), "unexplained"),
    "may only exit slowly": (at_dependency(0, 1.2), "unexplained"),
    "logs its timeout": (at_dependency(0, 1.2, logged=TIMED_OUT), "own-timeout"),
    "logs a timeout without waiting": (cut(logged=TIMED_OUT), "exits-at-once"),
    "logs a closed pool": (at_dependency(0, 1.2, logged=POOL), "errors"),
    "cuts a fast route late": (cut(after=3.0), "unexplained"),
    "cuts after the release": (clean(**released_and_cut(2.0)), "unexplained"),
    "cancels a handler after a second": (at_dependency(500, 1.2), "errors"),
    "cancels a handler at its timeout": (at_dependency(500, 1.2, logged=TIMED_OUT), "own-timeout"),
    "errors at its timeout": (clean(WITH_TIMEOUT, failures=(error(2.1),)), "own-timeout"),
    "errors before its timeout": (clean(WITH_TIMEOUT, failures=(error(1.0),)), "errors"),
    "errors after its timeout": (clean(WITH_TIMEOUT, failures=(error(4.0),)), "errors"),
    "cancels a handler at once": (at_dependency(500, 0.1), "errors"),
    "cancels a handler after a pause": (at_dependency(500, 1.2, **sleeping(1), **accepting(1.0)), "errors"),
    "closes its pool first": (at_dependency(500), "errors"),
    "an error among cuts": (cut(failures=(CUT, CUT, error())), "exits-at-once"),
    "an error among the cuts of SIGKILL": (cut(failures=(CUT, CUT, error()), **KILLED), "errors"),
    "cuts only later requests": (clean(exit_seconds=3.0, last_reused=2.98, failures=(LATE_CUT,)), "keep-alive"),
    "the same on a slow route": (clean(latency=0.2, last_reused=2.98, failures=(LATE_CUT,)), "keep-alive"),
    "the same without reused connections": (clean(exit_seconds=3.0, failures=(LATE_CUT,)), "unexplained"),
    "cuts earlier requests too": (cut(after=3.0, last_reused=2.98), "unexplained"),
    "cuts a suspension too": (cutting_suspensions(after=1.2, last_reused=1.1), "unexplained"),
    "serves connections until SIGKILL": (serving_until_killed(listens=False), "keep-alive"),
    "the same after dropping its handler": (serving_until_killed(DEAF, listens=False), "keep-alive"),
    "pauses": (cutting_suspensions(WITH_TIMEOUT, 2.0, **accepting(2.0)), "pause-too-short"),
    "sleeps with its only worker suspended": (
        cutting_suspensions(after=3.0, last_listening=3.0, **sleeping(3)),
        "pause-too-short",
    ),
    "sleeps without listening": (cutting_suspensions(after=3.0, **sleeping(3)), "own-timeout"),
    "sleeps until SIGKILL": (serving_until_killed(**sleeping(15)), "grace-too-short"),
    "waits for a suspension until SIGKILL": (cutting_suspensions(after=GRACE, **KILLED), "grace-too-short"),
    "works until SIGKILL": (cut(after=GRACE, latency=12.0, **KILLED), "grace-too-short"),
    "PID 1 without a handler": (serving_until_killed(DEAF), "signal-not-received"),
    "no handler below an init": (
        cutting_suspensions(tree("tini", NODE, handles=False), GRACE, last_listening=GRACE, **KILLED),
        "signal-ignored",
    ),
    "accepts until SIGKILL": (serving_until_killed(), "signal-ignored"),
    "hangs beside a sleep": (cut(after=GRACE, latency=0.001, **KILLED, **sleeping(9.5)), "hangs"),
    "hangs with an unused listener": (cut(after=GRACE, last_listening=GRACE, last_reused=1.0, **KILLED), "hangs"),
    "hangs after closing late": (cut(after=GRACE, last_reused=9.1, **accepting(9.2), **KILLED), "hangs"),
    "hangs after the release": (clean(**released_and_cut(GRACE), **KILLED), "hangs"),
}

# The stop, the one with the signal sent straight to the server, and the cause, who is blamed, and what would remain.
BELOW_LAUNCHER = {
    "exits first": (cut(NPM), clean(NPM), ("parent-exits-first", True, None)),
    "a shell exits first": (cut(SHELL), None, ("parent-exits-first", True, None)),
    "keeps the signal": (
        cutting_suspensions(SHELL, GRACE, **KILLED),
        clean(SHELL),
        ("signal-not-received", True, None),
    ),
    "does not forward": (serving_until_killed(NPM), clean(NPM), ("signal-not-received", True, None)),
    "forwards in vain": (serving_until_killed(NPM), serving_until_killed(NPM), ("signal-ignored", False, None)),
    "both exit at once": (cut(NPM), cut(NPM), ("exits-at-once", True, "exits-at-once")),
    "no handler": (cut(tree("npm", NODE, handles=False)), None, ("exits-at-once", True, "exits-at-once")),
    "the same below a shell": (*[cut(SHELL, 3.0, latency=4.0)] * 2, ("own-timeout", True, "own-timeout")),
    "was not bypassed": (cut(NPM), None, ("unexplained", False, None)),
    "stops a backend first": (clean(NPM, failures=(error(),)), clean(NPM), ("errors", True, None)),
    "sends the wrong signal": (cut(NPM), clean(NPM, signal="SIGQUIT"), ("exits-at-once", True, None)),
    "kills the server, and stays": (cut(NPM, **KILLED), clean(NPM), ("exits-at-once", True, None)),
    "pauses": (cutting_suspensions(NPM, 3.0, **accepting(3.0)), None, ("pause-too-short", False, None)),
    "is merely slow": (cutting_suspensions(NPM, 1.0, **accepting(1.0)), clean(NPM), ("parent-exits-first", True, None)),
    "sends nothing after a pause": (
        serving_until_killed(NPM, **sleeping(3)),
        None,
        ("signal-not-received", True, None),
    ),
}

# The stop, the signal of a correct old version, and the signal to try.
SIGNALS = {
    "the old version's": (cutting_suspensions(signal="SIGQUIT"), "SIGUSR2", "SIGUSR2"),
    "the default": (cutting_suspensions(signal="SIGQUIT"), "", "SIGTERM"),
    "a known server's": (cutting_suspensions(tree("httpd")), "SIGTERM", "SIGWINCH"),
    "one that is handled": (cutting_suspensions((ObservedProcess(1, 0, ("app",), True, True, True),)), "", "SIGINT"),
    "none is left": (cutting_suspensions(), "", ""),
    "none for a timeout": (cutting_suspensions(after=3.0, signal="SIGQUIT"), "", ""),
    "the same below a launcher": (cut(NPM), "", "SIGTERM"),
    "a known server's below a launcher": (cut(tree("sh", "nginx")), "", "SIGQUIT"),
    "none that skips a pause": (cutting_suspensions(NPM, 3.0, **accepting(3.0)), "", ""),
}

MAY_BE_CORRECT = {
    "cuts only slow clients": (cutting_suspensions(latency=0.02), True),
    "the same with a slow exit": (cutting_suspensions(after=1.0), True),
    "cuts an instant request": (cut(latency=0.001), True),
    "cuts a request of 20 ms": (cut(), False),
    "cuts a handler": (at_dependency(0, 0.01), False),
    "has no handler": (cutting_suspensions(DEAF), False),
    "waits for slow clients": (cutting_suspensions(after=3.0), False),
    "cuts slow clients late, with an error": (cutting_suspensions(after=3.0, logged="KeyError: 1"), False),
    "has that timeout": (cutting_suspensions(tree("server --grace 1"), 1.0), False),
    "returns errors": (clean(latency=0.001, failures=(error(),)), False),
}


def results(module: ModuleType) -> Iterator[tuple[str, object, object]]:
    """Yield the name of each case, its result, and the expected one."""
    for name, (stop, code) in IN_SERVER.items():
        yield f"server: {name}", module.diagnose(stop, None, GRACE).cause.code, code
    for name, (stop, direct, expected) in BELOW_LAUNCHER.items():
        found = module.diagnose(stop, direct, GRACE)
        remaining = found.remaining and found.remaining.code
        yield f"launcher: {name}", (found.cause.code, found.blames_launcher, remaining), expected
    for name, (stop, old_signal, signal) in SIGNALS.items():
        yield f"signal: {name}", module.signal_to_try(stop, GRACE, old_signal), signal
    for name, (stop, expected) in MAY_BE_CORRECT.items():
        cause = module.diagnose(stop, None, GRACE).cause
        yield f"may be correct: {name}", module.may_wait_for_handlers(stop, cause), expected


def passes(module: ModuleType) -> bool:
    try:
        return all(found == expected for _, found, expected in results(module))
    except AttributeError:  # a check for None was removed
        return False


def test_each_stop_gets_its_diagnosis() -> None:
    assert {name: found for name, found, expected in results(diagnosis) if found != expected} == {}


@pytest.mark.integration
def test_no_condition_of_a_rule_can_be_removed() -> None:
    assert passes(diagnosis)
    assert [description for description, mutant in mutants(diagnosis) if passes(mutant)] == []


@pytest.mark.parametrize("table", ["_LAUNCHER_RULES", "_ERROR_RULES", "_KILL_RULES", "_CUT_RULES"])
def test_no_rule_can_be_removed(monkeypatch: pytest.MonkeyPatch, table: str) -> None:
    rules = getattr(diagnosis, table)
    for rule in rules:
        monkeypatch.setattr(diagnosis, table, tuple(other for other in rules if other is not rule))
        assert not passes(diagnosis), rule
