"""Keeps a CI runner from executing the text in pytest's summary, which may quote a service's log."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from pytest_swarm.runtime.styles import RunnerCommand
from swarm_loadgen.masking import without_runner_commands


def harmless(text: str) -> str:
    return text if isinstance(text, RunnerCommand) else without_runner_commands(text)


class TerminalGuard:
    """Filters the failures and the warnings, which pytest prints in its own wrapper of the same hook."""

    def __init__(self, config: pytest.Config) -> None:
        self._writer = config.get_terminal_writer()
        self._write = self._writer.write

    @pytest.hookimpl(wrapper=True, tryfirst=True, specname="pytest_terminal_summary")
    def pytest_around_summary(self) -> Generator[None]:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self._writer, "write", lambda text, **markup: self._write(harmless(text), **markup))
            yield

    @pytest.hookimpl(wrapper=True, trylast=True, specname="pytest_terminal_summary")
    def pytest_around_sections(self) -> Generator[None]:
        """The section of another plugin may have commands on purpose."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self._writer, "write", self._write)
            yield
