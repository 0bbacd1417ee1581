"""What `--durations` gets: every step once, in start order, whatever its outcome."""

from __future__ import annotations

import io
import itertools
import sys
import time

import pytest

from pytest_swarm.runtime.progress import Durations, Progress, TimedStep
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until


def test_concurrent_steps_are_listed_in_start_order() -> None:
    ticks = itertools.count()
    durations = Durations(clock=lambda: float(next(ticks)))

    with pytest.raises(KeyError), durations.of("boot"), durations.of("images"):
        raise KeyError

    assert durations.steps == (TimedStep("boot", 3.0, started=1.0), TimedStep("images", 1.0, started=2.0))
    assert str(durations.steps[0]) == "3.00s boot"


def test_a_long_wait_says_once_what_it_is_for() -> None:
    progress = Progress(stream := io.StringIO())

    def has_lines(count: int) -> Done[None] | NotYet:
        return Done(None) if stream.getvalue().count("\n") >= count else NotYet("it is busy")

    with progress.explaining_waits(0.05), progress.durations.of("migrating"):
        wait_until(lambda: has_lines(1), what="web to exit", timeout=30, interval=0.01)
        for _ in range(3000):
            if isinstance(has_lines(2), NotYet):
                time.sleep(0.01)

    assert (
        stream.getvalue() == "swarm: waiting for web to exit, up to 30 s: it is busy\nswarm: still running: migrating\n"
    )


def test_the_spinner_leaves_the_standard_streams_to_pytest() -> None:
    terminal = io.StringIO()
    terminal.isatty = lambda: True
    progress = Progress(terminal)
    streams = (sys.stdout, sys.stderr)

    progress.update("loading [/etc]")
    during = (sys.stdout, sys.stderr)
    progress.close()

    assert during == streams


@pytest.mark.parametrize(
    ("is_brief", "printed"), [(True, ["updating web"]), (False, ["updating web", "saving shop_web:1", "updating web"])]
)
def test_a_log_has_one_line_for_each_step(is_brief: bool, printed: list[str]) -> None:
    progress = Progress(stream := io.StringIO())
    progress.is_brief = is_brief
    progress.stacks.add("shop")

    progress("updating shop_web")
    progress.detail("saving shop_web:1")
    progress("updating shop_web")

    assert stream.getvalue().splitlines() == [f"swarm: {line}" for line in printed]
    assert len(progress.history) == 3


def test_a_brief_log_names_only_a_stalled_wait() -> None:
    progress = Progress(stream := io.StringIO())
    progress.is_brief = True

    with progress.explaining_waits(0.01, stalled=3600):
        wait_until(lambda: Done(None) if progress.history else NotYet("busy"), what="db", timeout=30, interval=0.01)
    with progress.explaining_waits(0.01, stalled=0.05):
        state = NotYet("0 of 1 tasks; slot 1")
        wait_until(lambda: Done(None) if stream.getvalue() else state, what="web", timeout=30, interval=0.01)

    assert stream.getvalue() == "swarm: waiting for web, up to 30 s: 0 of 1 tasks\n"


def test_a_terminal_shows_the_step_and_the_figures_in_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "30")
    terminal = io.StringIO()
    terminal.isatty = lambda: True
    progress = Progress(terminal)

    progress("updating web")
    progress.update_figures("9 sent, 0 lost, 3 per second")
    progress.clear()

    assert "updating web (9 sent, 0 los…" in terminal.getvalue()
    assert terminal.getvalue().count("\n") == 1
