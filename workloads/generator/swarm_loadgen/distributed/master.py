"""The master of a load: it sends none of the requests, and writes the results of all workers."""

from __future__ import annotations

import contextlib
import os
import socket
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any, cast

import gevent
from gevent.event import Event
from locust import runners
from locust.rpc import Message

from swarm_loadgen import patches
from swarm_loadgen.config import CONTROL_FILE, REQUESTS_FILE, Config, UserLocustfile, Workers
from swarm_loadgen.distributed import protocol
from swarm_loadgen.distributed.admission import Admission, Member, describe_exit
from swarm_loadgen.distributed.local_workers import LocalWorker
from swarm_loadgen.distributed.merger import Line, Merger, encode
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.record_files import RecordFile, RecordSink, abort, write_summary
from swarm_loadgen.role import Role, write_csv_often

_TICK_SECONDS = 0.02
_LAST_MESSAGES_SECONDS = 1.0
"""How long the messages of a process may still arrive after its exit."""
_START_SECONDS = 0.1
"""The time that Locust gets to start the users before the first request is due."""
_EXIT_SECONDS = 2.0
_COUNTS = ("requested", "in_flight", "started", "finished")
_REBALANCING = ("client_ready", "client_stopped", "quit")
"""After these messages, Locust would move users between workers."""


class Master(Role):
    sends_requests = False

    def __init__(self, config: Config, workers: Workers, local: Sequence[LocalWorker]) -> None:
        super().__init__()
        self._config = config
        self._workers = workers
        self._local = local
        self._has_user_file = isinstance(config.workload, UserLocustfile)
        self._merger = Merger(workers.count)
        self._files = {name: RecordFile(Path(config.results, name)) for name in (REQUESTS_FILE, CONTROL_FILE)}
        self._sent_files: dict[str, str] = {}
        self._counts: Counter[str] = Counter()
        self._lost: list[str] = []
        self._all_ended = Event()
        self._listener: object = None
        self._quitting: gevent.Greenlet | None = None
        self._parent = os.getppid()
        _require_address(workers)
        write_csv_often()
        # Locust gives the users of a worker that stalls for three seconds to the others. This is a documented setting.
        patches.HEARTBEATS.replace(lambda _: 10**9)

    def attach(self, runner: runners.Runner) -> None:
        self._runner = cast(runners.MasterRunner, runner)
        self._admission = Admission(self._config, self._workers, self._local, self._runner)
        self._members = self._admission.members
        self._locust_handle_message = self._runner.handle_message
        self._locust_quit = self._runner.quit
        patches.MASTER_MESSAGES.replace(lambda _: self._handle_message, on=runner)
        patches.MASTER_QUIT.replace(lambda _: self._quit, on=runner)
        runner.environment.events.quit.add_listener(self._wait_for_exits)  # type: ignore[no-untyped-call]
        self._admission.wait()
        self._send_changed_files()
        self._runner.send_message(protocol.START, {"origin": time.time() + _START_SECONDS})
        self._supervisor = gevent.spawn(self._supervise)

    def open_records(self, path: Path) -> RecordSink:
        return _MergedRecords(self._merger, path.name)

    def wait_for_workers(self) -> None:
        # Each worker has the load's deadline, and `_supervise` gives up on a silent one.
        self._all_ended.wait()

    def report(self, results: Path, summary: dict[str, object]) -> None:
        self._supervisor.kill()
        self._write_lines()
        for file in self._files.values():
            file.close()
        self._add_counts(summary)
        write_summary(results, {**summary, **self._counts, "lost_workers": self._lost})

    def _handle_message(self, client_id: str, msg: Message) -> None:
        self._listener = gevent.getcurrent()
        member = self._members.get(client_id)
        if member is None:
            self._handle_stranger(client_id, msg)
            return
        member.silent_seconds = 0.0
        if msg.type == protocol.BATCH:
            self._on_batch(member, msg.data)
        elif msg.type == protocol.END:
            self._on_end(member, msg.data)
        elif msg.type == protocol.STREAM:
            self.report_stream()
        elif msg.type == "quit":
            self._lose(member, "was stopped")
        elif msg.type not in _REBALANCING:
            self._locust_handle_message(client_id, msg)

    def _handle_stranger(self, client_id: str, msg: Message) -> None:
        if msg.type == protocol.JOIN:
            self._admission.on_join(client_id, msg.data)
        elif self._admission.is_open and msg.type != "locustfile":
            # The `init` listeners of a user's file run before its worker joins, and may send messages.
            if msg.type not in ("quit", protocol.BATCH):
                self._locust_handle_message(client_id, msg)
        elif msg.type == "client_ready":
            # Without this reply, the process would not get as far as being refused.
            self._runner.send_message("ack", None, client_id)

    def _on_batch(self, member: Member, batch: dict[str, Any]) -> None:
        self._runner.send_message(protocol.TIME, {"sent": batch["sent"], "time": time.time()}, member.client_id)
        member.batches += 1
        if batch["number"] != member.batches:
            self._lose(member, "lost records on their way to the master")
        if member.has_ended or batch["until"] is None:
            return
        member.is_ready = True
        member.records += len(batch["lines"])
        self._merger.add(Line(finished, text, REQUESTS_FILE) for finished, text in batch["lines"])
        self._merger.advance(member.index, batch["until"], batch["stalls"])

    def _on_end(self, member: Member, data: dict[str, Any]) -> None:
        if data["batches"] != member.batches:
            self._lose(member, "lost records on their way to the master")
        if member.has_ended:
            return
        self._add_counts(data["summary"])
        self._end(member)
        if data["exit_code"]:
            self._runner.environment.process_exit_code = data["exit_code"]
        if self._has_user_file:
            # As in one process, a file that quits its runner ends the whole load.
            self._begin_quitting()

    def _lose(self, member: Member, reason: str) -> None:
        """Go on without a worker. Its requests after its last batch are unknown, which makes the run invalid."""
        if not member.has_ended:
            self._lost.append(f"{member.name} {reason}")
            self._add_counts({"requested": member.records})
            self._end(member)
            self._runner.send_message("quit", None, member.client_id)

    def _end(self, member: Member) -> None:
        member.has_ended = True
        self._merger.end(member.index)
        if all(other.has_ended for other in self._members.values()):
            self._all_ended.set()

    def _add_counts(self, summary: dict[str, Any]) -> None:
        self._counts.update({name: summary[name] for name in _COUNTS if name in summary})

    def _supervise(self) -> None:
        while True:
            gevent.sleep(_TICK_SECONDS)
            self._send_changed_files()
            self._write_lines()
            for member in self._members.values():
                self._check(member)
            is_orphan = os.getppid() != self._parent
            if is_orphan or (self._has_user_file and self._all_ended.is_set()):
                self._begin_quitting()

    def _check(self, member: Member) -> None:
        # Ticks are counted instead of time, so that a stall of the master is not held against a worker.
        member.silent_seconds += _TICK_SECONDS
        code = member.process.exit_code() if member.process else None
        if code is not None and member.silent_seconds > _LAST_MESSAGES_SECONDS:
            self._lose(member, describe_exit(code))
        elif member.silent_seconds > protocol.SILENCE_SECONDS:
            self._lose(member, f"did not report for {protocol.SILENCE_SECONDS:g} s")

    def _write_lines(self) -> None:
        for line in self._merger.release():
            self._files[line.file].write_text(line.text)
        for file in self._files.values():
            file.flush()

    def _send_changed_files(self) -> None:
        """Copy the targets, the rate and the stop file to the remote workers. Local ones read the originals."""
        if not self._workers.remote:
            return
        files = {}
        for name, path in protocol.input_files(self._config).items():
            with contextlib.suppress(FileNotFoundError):
                files[name] = Path(path).read_text(encoding="ascii")
        if files != self._sent_files:
            self._sent_files = files
            self._runner.send_message(protocol.FILES, files)

    def _quit(self) -> None:
        """Replaces Locust's `quit`, which waits only half a second for the workers' last requests."""
        quitting = self._begin_quitting()
        # A user's message handler may quit, and must not block the messages that the master waits for.
        if gevent.getcurrent() is not self._listener:
            quitting.join()

    def _begin_quitting(self) -> gevent.Greenlet:
        if self._quitting is None:
            self._quitting = gevent.spawn(self._finish_and_quit)
        return self._quitting

    def _finish_and_quit(self) -> None:
        if self._has_user_file:
            self._runner.send_message(protocol.FINISH)
            seconds = self._config.read_timeout + protocol.SILENCE_SECONDS
            self._all_ended.wait(seconds)
            for member in self._members.values():
                self._lose(member, f"did not stop within {seconds:g} s")
        self._locust_quit()

    def _wait_for_exits(self, **_: Any) -> None:
        """Let the `quitting` listeners of the local workers run. Workers end by themselves once the master is gone."""
        deadline = time.monotonic() + _EXIT_SECONDS
        while any(process.exit_code() is None for process in self._local) and time.monotonic() < deadline:
            gevent.sleep(_TICK_SECONDS)


def _require_address(workers: Workers) -> None:
    """End with one line where Locust would end with a traceback."""
    try:
        socket.create_server((workers.host, workers.port)).close()
    except OSError as error:
        reason = os.strerror(error.errno or 0)
        abort(f"the master cannot listen at {workers.host}:{workers.port} ({reason}): name another master address")


class _MergedRecords:
    """The master's own records wait for those of the workers: the plugin takes them as proof that the load measures."""

    def __init__(self, merger: Merger, file: str) -> None:
        self._merger = merger
        self._file = file

    def write(self, record: ClientRecord) -> None:
        self._merger.add([Line(record.finished, encode(record), self._file)])

    def flush(self) -> None:
        """The master flushes its files."""

    def close(self) -> None:
        """The master closes its files."""
