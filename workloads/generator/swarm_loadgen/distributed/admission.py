"""Decides which processes become the workers of a load, and keeps all others away from Locust's runner."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Sequence
from typing import Any

import gevent
from locust.runners import MasterRunner

from swarm_loadgen.config import Config, UserLocustfile, Workers
from swarm_loadgen.distributed import protocol
from swarm_loadgen.distributed.local_workers import LocalWorker
from swarm_loadgen.distributed.versions import mismatch, versions
from swarm_loadgen.masking import printable
from swarm_loadgen.record_files import abort
from swarm_loadgen.server_text import HASH_KEY

_POLL_SECONDS = 0.01
_MAX_HOST_LENGTH = 64
_FULL = "the load has all of its workers"


@dataclasses.dataclass
class Member:
    """What the master knows about one worker."""

    client_id: str
    index: int
    name: str
    process: LocalWorker | None
    """None for a remote worker."""
    is_ready: bool = False
    has_ended: bool = False
    batches: int = 0
    records: int = 0
    silent_seconds: float = 0.0


class Admission:
    """Admits the local workers, and the first remote ones that run the same code. `members` has Locust's client ids."""

    def __init__(self, config: Config, workers: Workers, local: Sequence[LocalWorker], runner: MasterRunner) -> None:
        self.members: dict[str, Member] = {}
        self.is_open = True
        self._config = config
        self._workers = workers
        self._local = {process.token: process for process in local}
        self._runner = runner
        self._last_refusal = ""

    def wait(self) -> None:
        """Wait until all workers are ready. Ends the process if they are not."""
        for process in self._local.values():
            process.invite(self._runner.server.port)
        deadline = time.monotonic() + protocol.JOIN_SECONDS
        while (ready := sum(member.is_ready for member in self.members.values())) < self._workers.count:
            for process in self._local.values():
                if (code := process.exit_code()) is not None:
                    abort(f"a worker {describe_exit(code)} before the load began")
            if time.monotonic() > deadline:
                abort(self._missing(ready))
            gevent.sleep(_POLL_SECONDS)
        self.is_open = False
        for client_id in set(self._runner.clients) - set(self.members):
            del self._runner.clients[client_id]

    def on_join(self, client_id: str, data: dict[str, Any]) -> None:
        process = self._local.get(data["token"])
        if process is None:
            remote = sum(member.process is None for member in self.members.values())
            if remote == self._workers.remote or client_id not in self._runner.clients:
                self._runner.send_message(protocol.REFUSED, {"reason": _FULL, "try_again": True}, client_id)
                return
            if reason := mismatch(self._versions(), data["versions"]):
                self._last_refusal = reason
                self._runner.send_message(protocol.REFUSED, {"reason": reason, "try_again": False}, client_id)
                return
        index = len(self.members)
        name = f"worker {index + 1} of {self._workers.count}"
        welcome: dict[str, Any] = {"index": index, "count": self._workers.count}
        if process is None:
            name += f" on {printable(client_id.rpartition('_')[0])[:_MAX_HOST_LENGTH]}"
            config = dataclasses.replace(self._config, confidential=())  # the connection is not encrypted
            welcome |= {"config": config.to_json(), "hash_key": bytes(HASH_KEY)}
        self.members[client_id] = Member(client_id, index, name, process)
        self._runner.send_message(protocol.WELCOME, welcome, client_id)

    def _versions(self) -> dict[str, str]:
        workload = self._config.workload
        return versions(workload.path if isinstance(workload, UserLocustfile) else "")

    def _missing(self, ready: int) -> str:
        problem = f"only {ready} of {self._workers.count} workers joined within {protocol.JOIN_SECONDS:g} s"
        if self._last_refusal:
            return f"{problem}; one was refused, because {self._last_refusal}"
        if self._workers.remote:
            return f"{problem}: first start `swarm-rollout worker HOST:{self._workers.port}` for each remote worker"
        return f"{problem}: use fewer workers"


def describe_exit(code: int) -> str:
    return f"was killed by signal {-code}" if code < 0 else f"exited with status {code}"
