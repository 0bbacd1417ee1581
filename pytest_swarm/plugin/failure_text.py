"""Shortens pytest's report of a test that a run has failed. The exception itself keeps the whole verdict."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping

import pytest

from pytest_swarm.plugin.markers import ended_runs
from pytest_swarm.plugin.stash import session_of

_STYLES_WITHOUT_MESSAGE = ("no", "line")


def show_only_problems(
    item: pytest.Item, raised: pytest.ExceptionInfo[BaseException], report: pytest.TestReport
) -> None:
    """Leave the test's line and the run's problems in the report. The section `swarm` has the rest."""
    session = session_of(item.config)
    style = item.config.getoption("tbstyle", "auto")
    texts = [text for text in (*raised.value.args, *getattr(raised.value, "__notes__", ())) if isinstance(text, str)]
    shorter = {}
    for run in ended_runs(item):
        whole = run.result.explain()
        if any(whole in text for text in texts):
            shorter[whole] = run.result.explain_problems(has_requests=session.is_verbose)
            if style not in _STYLES_WITHOUT_MESSAGE:
                session.explained_runs.add((item.nodeid, run.name))
    if not shorter:
        return
    with _replaced(raised.value, shorter):
        shown = item.repr_failure(raised)
        if style == "auto" and not (item.config.getoption("fulltrace") or item.config.getoption("showlocals")):
            raised.traceback = raised.traceback.cut(path=item.path)
            shown = raised.getrepr(style="short", chain=False)
    # In CI, pytest's short summary would repeat the whole message.
    if crash := getattr(shown, "reprcrash", None):
        crash.message = crash.message.partition("\n")[0]
    report.longrepr = shown


@contextlib.contextmanager
def _replaced(error: BaseException, replacements: Mapping[str, str]) -> Iterator[None]:
    def replace(text: str) -> str:
        for old, new in replacements.items():
            text = text.replace(old, new)
        return text

    args = error.args
    notes = getattr(error, "__notes__", [])
    error.args = tuple(replace(each) if isinstance(each, str) else each for each in args)
    error.__notes__ = list(map(replace, notes))
    try:
        yield
    finally:
        error.args = args
        error.__notes__ = notes
