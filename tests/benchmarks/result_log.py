"""The benchmarks' result log: a JSON Lines file, flushed after each row."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.plugin.stash import session_of

FILE_NAME = "rows.jsonl"
ENGINES = ("orchestrator", "docker")
Row = Mapping[str, Any]
DEFAULT_DIRECTORY = Path("bench-report")


class ResultLog:
    """The rows of one benchmark run. Several sessions, such as one per engine, may append to the same log.

    `written` holds this session's rows. `docker_of` returns the Docker version of an engine's cluster.
    """

    def __init__(self, directory: Path, docker_of: Callable[[str], str] | None = None) -> None:
        self._docker_of = docker_of
        self.path = directory / FILE_NAME
        self.written: list[Mapping[str, Any]] = []

    def add(self, table: str, row: Mapping[str, Any]) -> None:
        """Append a row to this table. `results.schema.json` defines the tables."""
        version = {"docker_version": self._docker_of(row["engine"])} if self._docker_of else {}
        self.written.append({"table": table, **row, **version})
        self.path.parent.mkdir(parents=True, exist_ok=True)
        with self.path.open("a", encoding="utf-8") as file:
            file.write(json.dumps(self.written[-1]) + "\n")
            file.flush()
            os.fsync(file.fileno())


def result_log_of(config: pytest.Config) -> ResultLog:
    """This session's result log, in its report folder."""
    session = session_of(config)
    return ResultLog(
        session.options.report_dir or DEFAULT_DIRECTORY, lambda engine: session.clusters[engine].docker_version
    )


def print_uncaptured(config: pytest.Config, text: str) -> None:
    """Print immediately, bypassing pytest's capture, because a benchmark's table is its result."""
    with config.pluginmanager.getplugin("capturemanager").global_and_fixture_disabled():
        print("\n" + text)  # noqa: T201
