"""Merges what each process reports about its users, and writes it for the plugin.

Reports travel as Locust's custom messages, which a load in one process delivers to itself.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from locust.rpc import Message
from locust.runners import Runner

from swarm_loadgen import locustfiles
from swarm_loadgen.record_files import RecordFile, write_atomically
from swarm_loadgen.sent_secrets import Secret
from swarm_loadgen.user_file.events import SENT
from swarm_loadgen.user_file.reports import (
    READS_FILE,
    SECRETS_FILE,
    TASK_ERRORS_FILE,
    USERS_FILE,
    Read,
    TaskError,
    UserCounts,
)

_MESSAGE = "swarm_users"


def send_report(runner: Runner, counts: UserCounts, errors: Iterable[TaskError], reads: Iterable[Read] = ()) -> None:
    report = {
        "sent": time.time(),
        "counts": vars(counts),
        "errors": list(map(vars, errors)),
        "reads": list(map(vars, reads)),
        "secrets": list(map(list, _secrets_for_master())),
    }
    runner.send_message(_MESSAGE, report)


def _secrets_for_master() -> list[Secret]:
    workers = locustfiles.CONFIG.workers
    # The connection of a remote worker is not encrypted.
    if locustfiles.ROLE.writes_results or (workers and workers.remote):
        return []
    return SENT.take_new()


class ReportFiles:
    """Receives the reports of this many `processes`."""

    def __init__(self, results: Path, processes: int) -> None:
        self._results = results
        self._processes = processes
        self._counts: dict[str, UserCounts] = {}
        self._total: UserCounts | None = None
        self._reads: dict[str, object] = {}
        self._errors = RecordFile(results / TASK_ERRORS_FILE)

    def listen(self, runner: Runner) -> None:
        runner.register_message(_MESSAGE, self._on_report)

    def _on_report(self, msg: Message, **_: Any) -> None:
        clock_offset = time.time() - msg.data["sent"]
        for error in msg.data["errors"]:
            self._errors.write_line({**error, "time": error["time"] + clock_offset})
        self._errors.flush()
        for secret in map(Secret._make, msg.data["secrets"]):
            SENT.keep([secret], secret.route, has_failed=secret.has_failed)
        if SENT.take_new():
            write_atomically(self._results / SECRETS_FILE, json.dumps(SENT.values()))
        if msg.data["reads"]:
            self._reads |= {read["name"]: read for read in msg.data["reads"]}
            write_atomically(self._results / READS_FILE, json.dumps(list(self._reads.values())))
        self._counts[msg.node_id] = UserCounts(**msg.data["counts"])
        self._write_counts()

    def _write_counts(self) -> None:
        parts = self._counts.values()
        total = UserCounts(
            starting=sum(part.starting for part in parts),
            running=sum(part.running for part in parts),
            is_spawning=len(parts) < self._processes or any(part.is_spawning for part in parts),
            has_shape=any(part.has_shape for part in parts),
        )
        if total != self._total:
            self._total = total
            write_atomically(self._results / USERS_FILE, json.dumps(vars(total)))
