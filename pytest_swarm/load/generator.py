"""The requests of a load: Locust sends them, and writes a record of each."""

from __future__ import annotations

import contextlib
import itertools
import json
import re
import shutil
import signal
import threading
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from pytest_swarm.analysis.guards import Control, LoadOutput
from pytest_swarm.load.first_responses import diagnose, has_success, warm_up_timeout
from pytest_swarm.load.launcher import Launcher, copy_generator
from pytest_swarm.load.node_targets import FILE_NAME
from pytest_swarm.load.settings import (
    COMMAND_FILE,
    REQUEST_FILE,
    STOP_FILE,
    LoadSettings,
    locust_command,
    own_file_command,
)
from pytest_swarm.runtime.errors import ExpectedError, SwarmError
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from swarm_loadgen.config import UrlClients
from swarm_loadgen.placeholders import without_secrets
from swarm_loadgen.record import ClientRecord, Instant

ACCOUNT_FILE = "end.json"
START_SECONDS = 60.0
_END_MARGIN_SECONDS = 30.0
AFTER_SECONDS = 5.0
"""For how long a load without an end of its own goes on after the change."""
_LONGEST_REST_SECONDS = 20.0
_SILENCE_SECONDS = 15.0
"""Beyond the timeout. The control target gets several requests a second, even if the service hangs."""
_LEAST_FREE_BYTES = 64 * 1024
_KILLING = dict.fromkeys(
    # As a process and as a container report it.
    (-signal.SIGKILL, 128 + signal.SIGKILL),
    "it was killed (SIGKILL), which the kernel does when memory runs out",
)
_RECENT_REQUESTS = 100
_REPORT_SECONDS = 15.0
"""How long Locust may take to write its own reports when all requests have ended."""
_FILE_SECONDS = 3.0
"""How long a user's own file may fail without sending anything."""
_TRACEBACK = "Traceback (most recent call last):"
_FRAME = re.compile(r'\s+File "([^"]+)", line (\d+)')
_LENGTH_SHOWN = 300
ERRORS_SHOWN = 5
_LINKS_OF_ERRORS = (
    "During handling of the above exception, another exception occurred:",
    "The above exception was the direct cause of the following exception:",
)


class InvalidRun(SwarmError):
    """The run proves nothing, whatever it counted; the message lists why."""


class LoadFailed(ExpectedError):
    """The load itself broke down; the message ends with what Locust said."""


class TargetSource(Protocol):
    """Says whom a load asks, in a file that it reads before each request."""

    @property
    def current(self) -> list[str]:
        """Those in the file now, each HOST:PORT."""

    def start(self, directory: Path) -> None:
        """Write FILE_NAME there, and again as a whole whenever they change, until `stop`."""

    def stop(self) -> None:
        """Write no more; without a start that does nothing."""


def user_folder(settings: LoadSettings) -> Path | None:
    """The folder of the user's own Locust file, if there is one."""
    return settings.locustfile.resolve().parent if settings.locustfile is not None else None


def cooldown_for(records: Sequence[ClientRecord], after: float) -> float:
    """For how many seconds to send on so that some requests begin in them.

    Clients whose answers take long, or that think in between, send only now and then.
    """
    begun = sorted(record.scheduled for record in records)[-_RECENT_REQUESTS:]
    pauses = [later - earlier for earlier, later in itertools.pairwise(begun)]
    return max(after, min(1.2 * max(pauses, default=0.0), _LONGEST_REST_SECONDS))


class LoadGenerator:
    """Sends requests to the targets from a place, between `start` and `stop`.

    `files` is the folder of what Locust reads, made here and removed at the end. `options` are more arguments of ours.
    """

    def __init__(
        self,
        targets: TargetSource,
        place: Launcher,
        files: Path,
        settings: LoadSettings,
        run_id: str,
        results: Path,
        *,
        is_prepared: bool = False,
        url_clients: UrlClients | None = None,
    ) -> None:
        self.reader = RecordReader(results / "requests.jsonl")
        self._control = RecordReader(results / "control.jsonl")
        self._last_record = (Instant(0.0), time.monotonic())
        """The latest record's time, and when it was first seen here."""
        self._settings = settings
        self._run_id = run_id
        self._results = results
        self._files = files
        self._user_folder = user_folder(settings)
        self._targets = targets
        self._is_prepared = is_prepared
        self._place = place
        self._url_clients = url_clients
        self._first_trouble: float | None = None
        self._is_over = False

    def prepare(self) -> None:
        """Begin with what takes a while and sends nothing yet."""
        if not self._is_prepared:
            self._is_prepared = True
            copy_generator(self._files)
            self._place.prepare(is_own_file=bool(self._own_file))

    def start(self) -> None:
        """Start to send, and wait for the first answers. Raises LoadFailed, or InvalidRun if there are none.

        Their second is the measured time before the change.
        """
        __tracebackhide__ = True
        self.prepare()
        control = self._place.start_control()
        self._targets.start(self._files)
        if self._settings.request_message is not None:
            (self._files / REQUEST_FILE).write_text(json.dumps(self._settings.request_message), encoding="utf-8")
        self._place.start(self._command(control), self._environment(control), self._user_folder)
        if failure := wait_until(self._warmed_up, what="the first answers under load", timeout=START_SECONDS):
            raise failure
        # Both may hold credentials, and would outlive a process that is killed. Locust has read them.
        for name in (REQUEST_FILE, COMMAND_FILE):
            (self._files / name).unlink(missing_ok=True)

    def has_ended(self) -> bool:
        """Whether it sends nothing more."""
        return (self._results / ACCOUNT_FILE).exists() or not self._place.is_running()

    def failure(self) -> str:
        """Why a load that was to go on measures nothing any more; empty while it works."""
        if (self._results / ACCOUNT_FILE).exists():
            return f"the load generator reached its time limit of {self._settings.deadline:g} s"
        if failure := self._early_end():
            return str(failure)
        latest, now = self.measured_until(), time.monotonic()
        if latest != self._last_record[0]:
            self._last_record = (latest, now)
        silent = now - self._last_record[1]
        is_stuck = silent > self._settings.read_timeout + _SILENCE_SECONDS
        return (self._full_disk() or f"the load generator recorded nothing for {silent:.0f} s") if is_stuck else ""

    def measured_until(self) -> Instant:
        """When the load generator last recorded a request, to the service or to the control target."""
        return max(self.reader.latest(), self._control.latest())

    def finish(self, after: float = AFTER_SECONDS) -> LoadOutput:
        """Wait until every request has ended. Raises LoadFailed if Locust does not get so far.

        A load without an end of its own sends on for so many seconds `after` the change, and at least until it has sent
        something then.
        """
        settings = self._settings
        longest = settings.deadline + settings.longest_request + _END_MARGIN_SECONDS
        if settings.lasts_until_done:
            time.sleep(cooldown_for(self.reader.records(), after))
            self.stop_sending()
            longest -= settings.deadline
        wait_until(self._ended, what="the end of the load", timeout=longest)
        return self.account()

    def stop_sending(self) -> None:
        """Let a load without an end of its own finish its in-flight requests, and write its account."""
        (self._files / STOP_FILE).touch()

    @property
    def has_account(self) -> bool:
        """Whether every request has ended and is on record."""
        return (self._results / ACCOUNT_FILE).exists()

    def account(self) -> LoadOutput:
        """Read the account of a load that has ended."""
        self._is_over = True
        account = json.loads((self._results / ACCOUNT_FILE).read_text())
        return LoadOutput(
            records=self.reader.records(),
            requested=account["requested"],
            in_flight=account["in_flight"],
            control=Control.of(self._control.records()),
            clients=tuple(account.get("clients", ())),
            exit_code=self._place.exit_code() if self._own_file else 0,
            errors=tuple(self._errors_of_own_file()[:ERRORS_SHOWN]),
        )

    def account_so_far(self) -> LoadOutput:
        """The requests that are on record, without those in flight."""
        records = self.reader.records()
        return LoadOutput(records, len(records), 0, Control.of(self._control.records()))

    def stop(self) -> None:
        """End it, and remove what it read; without a start that does nothing.

        A load that is over may finish Locust's own reports; any other ends at once.
        """
        self._targets.stop()
        try:
            self._place.stop(_REPORT_SECONDS if self._is_over else 0.0)
        finally:
            shutil.rmtree(self._files, ignore_errors=True)

    @property
    def _own_file(self) -> str:
        """The path of the user's own Locust file as Locust sees it; empty without one."""
        file = self._settings.locustfile
        return f"{self._place.user}/{file.name}" if file is not None else ""

    def _environment(self, control: str) -> dict[str, str]:
        environment = dict(self._settings.env)
        if self._own_file:
            environment |= {"SWARM_LOCUSTFILE": self._own_file, "SWARM_CONTROL": control}
            environment |= {"SWARM_RECORDS": self._place.results, "SWARM_RUN_ID": self._run_id}
            environment["SWARM_STOP_FILE"] = f"{self._place.files}/{STOP_FILE}"
        return environment

    def _command(self, control: str) -> list[str]:
        settings, place = self._settings, self._place
        if self._own_file:
            return own_file_command(settings, self._targets.current[0], self._own_file, place.files, place.results)
        targets = f"{place.files}/{FILE_NAME}"
        command = locust_command(settings, self._run_id, targets, control, place.files, place.results)
        if extra := self._url_clients:
            command += ["--rate-file", extra.rate_file, "--kept-every", str(extra.keep_alive_every), "--first-alone"]
            if extra.websocket:
                command += ["--websocket", extra.websocket, f"--websocket-message={extra.websocket_message}"]
                command += [f"--websocket-heartbeat={extra.websocket_heartbeat}"]
        return command

    def _warmed_up(self) -> Done[Exception | None] | NotYet:
        """Wait for the first answers; the failure of a load that will not get any, or of a Locust file, is returned."""
        records = self.reader.records()
        if len(records) < self._settings.warm_up:
            failure = self._early_end() or self._failure_of_own_file()
            return Done(failure) if failure else NotYet(f"{len(records)} requests have ended")
        # A load that is over already is judged as any other.
        if has_success(records) or not self._place.is_running():
            return Done(None)
        is_own = bool(self._own_file)
        if self._has_lasted(warm_up_timeout(records, is_own=is_own)):
            return Done(InvalidRun(f"no good answer came before the update: {diagnose(records, is_own=is_own)}"))
        return NotYet(f"none of {len(records)} requests was answered")

    def _ended(self) -> Done[None] | NotYet:
        # Our own files write their account last. What Locust does after that, nobody has to wait for.
        if not self._own_file and (self._results / ACCOUNT_FILE).exists():
            return Done(None)
        if self._place.is_running():
            return NotYet(f"{self.reader.counts().total()} requests have ended")
        if failure := self._early_end():
            raise failure
        return Done(None)

    def _early_end(self) -> LoadFailed | None:
        """Why Locust has ended without an account, if it has."""
        if self._place.is_running() or (self._results / ACCOUNT_FILE).exists():
            return None
        killed = _KILLING.get(self._place.exit_code())
        reason = self._full_disk() or killed or last_word(self._place.output(), self._place.user)
        return LoadFailed(f"Locust ended early: {reason}")

    def _full_disk(self) -> str:
        """Locust's own message may not have fitted on the disk either."""
        for folder in (self._results, self._files):
            with contextlib.suppress(OSError):
                if shutil.disk_usage(folder).free < _LEAST_FREE_BYTES:
                    return f"no space left on the disk of {folder}"
        return ""

    def _failure_of_own_file(self) -> LoadFailed | None:
        """What keeps a user's own file from sending anything."""
        errors = self._errors_of_own_file()
        # One user may fail while others send.
        if errors and self._has_lasted(_FILE_SECONDS):
            return LoadFailed(f"the locustfile sends nothing: {errors[-1]}")
        return None

    def _errors_of_own_file(self) -> list[str]:
        return errors_in(self._place.output(), self._place.user) if self._own_file else []

    def _has_lasted(self, seconds: float) -> bool:
        """Whether the load has been in trouble for so long."""
        now = time.monotonic()
        if self._first_trouble is None:
            self._first_trouble = now
        return now - self._first_trouble >= seconds


class RecordReader:
    """Reads each line of a file once, however often it is asked. Several threads may ask it."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._bytes_read = 0
        self._records: list[ClientRecord] = []
        self._counts: Counter[str] = Counter()
        self._latest = Instant(0.0)
        self._lock = threading.Lock()

    def records(self) -> list[ClientRecord]:
        """Return all records so far."""
        with self._lock:
            self._read_on()
            return self._records.copy()

    def counts(self) -> Counter[str]:
        """Return how many requests have ended in each class so far."""
        with self._lock:
            self._read_on()
            return self._counts.copy()

    def latest(self) -> Instant:
        """Return when the last request so far ended; 0 without any."""
        with self._lock:
            self._read_on()
            return self._latest

    def _read_on(self) -> None:
        if not self._path.exists():
            return
        with self._path.open("rb") as file:
            file.seek(self._bytes_read)
            # The last line may be half written.
            whole, newline, _ = file.read().rpartition(b"\n")
        new = [ClientRecord.from_json(json.loads(line)) for line in whole.splitlines()]
        self._bytes_read += len(whole) + len(newline)
        self._records += new
        self._latest = max([self._latest, *(record.end for record in new)])
        self._counts.update(record.request_class for record in new)


def errors_in(output: str, folder: str) -> list[str]:
    """Return each error of the user's own files once, as `file:line: error`; files are named from their folder.

    The line is the last one in these files: what lies below it is a library's. Errors of Locust alone are left out: its
    writer of statistics fails when the run ends at the wrong moment.
    """
    return [text for text, is_own in _errors(output, folder) if is_own]


def _errors(output: str, folder: str) -> list[tuple[str, bool]]:
    """Each error of a traceback once, and whether any line of the user's files led to it."""
    folder = folder.rstrip("/") + "/"
    found: list[tuple[str, bool]] = []
    place = anywhere = ""
    is_within = False
    for line in output.splitlines():
        if line.strip() == _TRACEBACK:
            place = anywhere = ""
            is_within = True
        elif line in _LINKS_OF_ERRORS:
            # The error before only led to the next one. It is missing where the output begins in its middle.
            del found[-1:]
        elif not is_within:
            continue
        elif frame := _FRAME.match(line):
            anywhere = f"{frame[1].rpartition('/')[2]}:{frame[2]}"
            if frame[1].startswith(folder):
                place = f"{frame[1].removeprefix(folder)}:{frame[2]}"
        elif line and not line[0].isspace():
            is_within = False
            found.append((f"{place or anywhere}: {without_secrets(line)[:_LENGTH_SHOWN]}", bool(place)))
    return list(dict.fromkeys(found))


def last_word(output: str, folder: str) -> str:
    """Return why Locust gave up: the last error of a traceback, or else the last line it wrote."""
    errors = _errors(output, folder)
    if errors:
        return errors[-1][0]
    lines = [line.strip() for line in output.splitlines() if line.strip()]
    return without_secrets(lines[-1])[:_LENGTH_SHOWN] if lines else "it said nothing"
