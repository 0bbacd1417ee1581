"""A worker of a load: it sends its share of the requests, and their records to the master."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import gevent
from gevent.event import AsyncResult, Event
from locust import log, runners
from locust.rpc import Message

from swarm_loadgen import locustfiles
from swarm_loadgen.config import Config
from swarm_loadgen.distributed import protocol
from swarm_loadgen.distributed.clock_offset import ClockOffset, shift
from swarm_loadgen.distributed.merger import encode
from swarm_loadgen.distributed.versions import versions
from swarm_loadgen.http_client import Moment
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.record_files import RecordSink, abort
from swarm_loadgen.role import Role
from swarm_loadgen.server_text import HASH_KEY
from swarm_loadgen.share import Share
from swarm_loadgen.stalls import CLOCK
from swarm_loadgen.targets import Pace

_FIRST_ROUND_TRIPS = 8
_UNHANDLED_EXCEPTION = 2  # Locust's exit code for it
_MASTER_IS_GONE = f"the master did not respond for {protocol.SILENCE_SECONDS:g} s"


class Worker(Role):
    """A worker on the master's machine, with the same clock and files. It is its own RecordSink."""

    writes_results = False

    def __init__(self, token: str) -> None:
        super().__init__()
        self._token = token
        self._parent = os.getppid()
        self._admission = AsyncResult()
        self._lines: list[tuple[float, str]] = []
        self._batches = 0
        self._silent_seconds = 0.0
        self._origin = 0.0
        gevent.spawn(self._end_with_parent)

    def attach(self, runner: runners.Runner) -> None:
        self._runner = cast(runners.WorkerRunner, runner)
        for kind in (protocol.WELCOME, protocol.REFUSED):
            runner.register_message(kind, lambda msg, **_: self._admission.set(msg))
        self._listen(protocol.START, self._on_start)
        self._listen(protocol.TIME, self._on_time)
        self._listen(protocol.FILES, self._on_files)
        runner.register_message(protocol.FINISH, lambda **_: runner.stop(), concurrent=True)
        runner.send_message(protocol.JOIN, {"token": self._token, "versions": self._versions()})
        self._accept(self._welcome())
        gevent.spawn(self._report_forever)

    def open_records(self, path: Path) -> RecordSink:
        return self

    def write(self, record: ClientRecord) -> None:
        self._lines.append((record.finished, encode(record)))

    def flush(self) -> None:
        """Batches have their own schedule."""

    def close(self) -> None:
        """`report` sends the last batch."""

    def first_due(self, pace: Pace) -> Moment:
        return self._next_turn(Moment.now(), pace.interval(in_flight=0))

    def next_due(self, due: Moment, interval: float) -> Moment:
        # Turns are found in the common schedule, so that the workers still alternate evenly after a change of rate.
        return self._next_turn(due.after(interval * self.share.count / 2), interval)

    def report_stream(self) -> None:
        self._runner.send_message(protocol.STREAM)

    def report(self, results: Path, summary: dict[str, object]) -> None:
        self._require_parent()
        self._send_batch()
        # Locust sends its statistics only every three seconds.
        environment = self._runner.environment
        statistics: dict[str, Any] = {}
        environment.events.report_to_master.fire(client_id=self._runner.client_id, data=statistics)  # type: ignore[no-untyped-call]
        self._runner.send_message("stats", statistics)
        exit_code = environment.process_exit_code
        if exit_code is None and log.unhandled_greenlet_exception:
            exit_code = _UNHANDLED_EXCEPTION
        self._runner.send_message(protocol.END, {"summary": summary, "batches": self._batches, "exit_code": exit_code})

    def quit(self, runner: runners.Runner) -> None:
        """The master tells its workers when to quit."""

    def _versions(self) -> dict[str, str]:
        return {}

    def _clock_offset(self) -> float:
        """Return the master's time minus the monotonic time."""
        return time.time() - time.monotonic()

    def _listen(self, kind: str, handle: Callable[[dict[str, Any]], None]) -> None:
        self._runner.register_message(kind, lambda msg, **_: handle(msg.data))

    def _welcome(self) -> dict[str, Any]:
        """Return the master's welcome, or end the process."""
        reply: Message | None = self._admission.wait(protocol.SILENCE_SECONDS)
        if reply is None:
            # The master of the previous load may have replied to the connection just before its end.
            abort(_MASTER_IS_GONE, protocol.TRY_AGAIN)
        if reply.type == protocol.REFUSED:
            abort(reply.data["reason"], protocol.TRY_AGAIN if reply.data["try_again"] else 1)
        return cast(dict[str, Any], reply.data)

    def _accept(self, welcome: dict[str, Any]) -> None:
        self.share = Share(welcome["index"], welcome["count"])

    def _on_start(self, data: dict[str, Any]) -> None:
        self._origin = data["origin"] - self._clock_offset()

    def _on_time(self, data: dict[str, Any]) -> None:
        self._silent_seconds = 0.0

    def _on_files(self, files: dict[str, Any]) -> None:
        """This worker reads the originals."""

    def _next_turn(self, earliest: Moment, interval: float) -> Moment:
        return earliest.after(self.share.seconds_until_turn(earliest.monotonic - self._origin, interval))

    def _report_forever(self) -> None:
        while self._silent_seconds < protocol.SILENCE_SECONDS:
            self._send_batch()
            gevent.sleep(protocol.BATCH_SECONDS)
            self._silent_seconds += protocol.BATCH_SECONDS
        abort(_MASTER_IS_GONE, protocol.TRY_AGAIN)

    def _send_batch(self, *, is_ready: bool = True) -> None:
        offset = self._clock_offset()
        stalls = [(start + offset, end + offset) for start, end in CLOCK.take_stalls()]
        now = time.monotonic()
        self._batches += 1
        until = now + offset if is_ready else None
        batch = {"number": self._batches, "lines": self._lines, "until": until, "stalls": stalls, "sent": now}
        self._lines = []
        self._runner.send_message(protocol.BATCH, batch)

    def _end_with_parent(self) -> None:
        while True:
            gevent.sleep(protocol.BATCH_SECONDS)
            self._require_parent()

    def _require_parent(self) -> None:
        if os.getppid() != self._parent:
            # Silently, because the parent's error must remain the last output.
            os._exit(1)


class RemoteWorker(Worker):
    """A worker on another machine. It keeps copies of the input files in `folder`, and follows the master's clock."""

    def __init__(self, folder: Path, user_file: str) -> None:
        super().__init__(token="")
        self._folder = folder
        self._user_file = user_file
        self._offset = ClockOffset()
        self._has_reply = Event()

    def write(self, record: ClientRecord) -> None:
        shift(record, time.monotonic() + self._clock_offset() - time.time())
        super().write(record)

    def _versions(self) -> dict[str, str]:
        return versions(self._user_file)

    def _clock_offset(self) -> float:
        return self._offset.seconds

    def _accept(self, welcome: dict[str, Any]) -> None:
        super()._accept(welcome)
        locustfiles.CONFIG = protocol.with_input_in(Config.from_json(welcome["config"]), str(self._folder))
        HASH_KEY[:] = welcome["hash_key"]
        for _ in range(_FIRST_ROUND_TRIPS):
            self._has_reply.clear()
            self._send_batch(is_ready=False)
            if not self._has_reply.wait(protocol.SILENCE_SECONDS):
                abort(_MASTER_IS_GONE, protocol.TRY_AGAIN)

    def _on_time(self, data: dict[str, Any]) -> None:
        super()._on_time(data)
        self._offset.add(data["sent"], data["time"], time.monotonic())
        self._has_reply.set()

    def _on_files(self, files: dict[str, Any]) -> None:
        for name, path in protocol.input_files(locustfiles.CONFIG).items():
            if name in files:
                partial = self._folder / "partial"
                partial.write_text(files[name], encoding="ascii")
                partial.rename(path)
