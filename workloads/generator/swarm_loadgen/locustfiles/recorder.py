"""Records the requests of a user's own Locust file, which runs unchanged beside this one.

    python -m locust -f theirs.py,observed.py --host http://n1:8080 --run-time 30s --stop-timeout 35s ...

The records have only what Locust's `request` event says at the end of a request: nothing about its connection, and no
id that the service could log. A loss that the file's client hides from Locust is missing here, too. The settings come
from the environment, so that they cannot clash with arguments of the user's file.
"""

from __future__ import annotations

import http.client
import json
import os
import pathlib
import socket
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any, cast

import gevent
from locust import FastHttpUser, HttpUser, clients, events
from locust import exception as errors
from locust.contrib import fasthttp
from locust.env import Environment
from locust.stats import StatsError

from swarm_loadgen.assessment import held_seconds
from swarm_loadgen.control import ControlWatch
from swarm_loadgen.failures import classify, name_of
from swarm_loadgen.http_client import Settings
from swarm_loadgen.masking import Mask, printable
from swarm_loadgen.placeholders import url_without_secrets, without_secrets
from swarm_loadgen.record import (
    ANSWERED,
    CLOSED_EARLY,
    HTTP_ERROR,
    REFUSED,
    TIMED_OUT,
    TRUNCATED,
    ClientRecord,
    Shape,
)
from swarm_loadgen.record_files import RecordFile
from swarm_loadgen.shapes import shape_of
from swarm_loadgen.task_routing import follow_tasks

_FLUSH_SECONDS = 0.2
_LAST_LOOK_SECONDS = 0.1
"""The users that still run are counted this long before Locust kills them."""
_CONTROL_TIMEOUTS = Settings()
# The attributes in which urllib3 and geventhttpclient keep the error that they wrap, and geventhttpclient's own errors.
_WRAPPED = ("reason", "original")
_CLASS_OF_NAMES = {
    TIMED_OUT: "Timeout",
    CLOSED_EARLY: "HTTPConnectionClosed",
    TRUNCATED: "HTTPParseError",
}
_STOPS = (
    errors.StopUser,
    errors.InterruptTaskSet,
    errors.RescheduleTask,
    errors.RescheduleTaskImmediately,
    getattr(errors, "StopTest", errors.StopUser),  # older versions of Locust have none
)
"""What a file raises to leave its task."""
_BODIES = ("_content", "_cached_content")
"""Where HttpUser and FastHttpUser keep what they have read. Their properties would read on."""
_STAGES = {REFUSED: "connect", TRUNCATED: "body", ANSWERED: "done", HTTP_ERROR: "done"}


class Observer:
    """Numbers the requests as they end, and writes the same files as our own loads."""

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._directory = pathlib.Path(os.environ["SWARM_RECORDS"])
        self._run_id = os.environ["SWARM_RUN_ID"]
        self._records = RecordFile(self._directory / "requests.jsonl")
        self._control = self._watch_control(os.environ["SWARM_CONTROL"])
        self._flusher = gevent.spawn(self._flush)
        if stop_file := os.environ.get("SWARM_STOP_FILE"):
            gevent.spawn(self._stop_when_told, pathlib.Path(stop_file))
        self.finished = 0
        self._is_closed = False
        self._began = time.time()
        self._in_flight = 0
        self._last_look: gevent.Greenlet | None = None

    def note(self, event: dict[str, Any]) -> None:
        """Record a request that has ended."""
        if self._is_closed:
            return
        self.finished += 1
        self._records.write(self._record_of(event))

    def begin_to_stop(self) -> None:
        """Count the users that still run shortly before Locust kills them.

        A request that is killed fires no event, so that no record would show it.
        """
        patience = self._environment.stop_timeout or 0.0
        self._last_look = gevent.spawn_later(max(patience - _LAST_LOOK_SECONDS, 0.0), self._look)

    def _look(self) -> None:
        runner = self._environment.runner
        self._in_flight = len(runner.user_greenlets) if runner is not None else 0

    def close(self) -> None:
        """Finish the files when Locust has stopped its users."""
        self._is_closed = True
        self._flusher.kill()
        if self._last_look is not None:
            self._last_look.kill()
        self._records.close()
        if self._control is not None:
            self._control.stop()
        account = {"requested": self.finished, "in_flight": self._in_flight, "clients": sorted(self._clients())}
        (self._directory / "end.json").write_text(json.dumps(account), encoding="utf-8")

    def _record_of(self, event: dict[str, Any]) -> ClientRecord:
        now = time.time()
        # Locust accepts an event that has nothing but the request's names.
        took = event.get("response_time")
        seconds = (took or 0) / 1000
        started = event.get("start_time")
        if not isinstance(started, int | float) or not self._began <= started <= now:
            started = now - seconds
        request_id = f"{self._run_id}-{self.finished:06d}"
        record = ClientRecord(request_id, str(self._environment.host), started, 0.0, reused=None)
        record.finished, record.finished_monotonic = record.scheduled + seconds, seconds
        record.timed = took is not None
        name = str(event.get("name"))
        record.method, record.path = str(event.get("request_type")), url_without_secrets(name)
        record.body_bytes = event.get("response_length") or 0
        response, verdict = event.get("response"), event.get("exception")
        _note_answer(record, response)
        # What was answered is theirs to judge. That nothing was is a fact.
        failure = _failure_without_answer(response)
        record.request_class, record.error, detail = fate_of(failure or verdict)
        detail = f"{detail}; the locustfile calls it good" if failure and not verdict else detail
        is_good = record.request_class == ANSWERED
        mask = Mask() if is_good else _mask_of(response)
        if detail := detail and without_secrets(detail, str(event.get("url")), name):
            record.detail = " ".join(printable(mask(detail)).split())
        record.stage = _STAGES.get(record.request_class, "head")
        record.shape = _shape_of(response, mask, is_good=is_good)
        return record

    def _clients(self) -> set[str]:
        kinds = {"FastHttpUser": FastHttpUser, "HttpUser": HttpUser}
        found = set()
        for user_class in self._environment.user_classes:
            found.add(next((name for name, kind in kinds.items() if issubclass(user_class, kind)), user_class.__name__))
        return found

    def _watch_control(self, address: str) -> ControlWatch | None:
        if not address:
            return None
        host, _, port = address.rpartition(":")
        return ControlWatch(host, int(port), _CONTROL_TIMEOUTS, self._directory / "control.jsonl")

    def _stop_when_told(self, stop_file: pathlib.Path) -> None:
        while not stop_file.exists():
            gevent.sleep(_FLUSH_SECONDS)
        if self._environment.runner is not None:
            self._environment.runner.quit()

    def _flush(self) -> None:
        while True:
            gevent.sleep(_FLUSH_SECONDS)
            self._records.flush()


def _note_answer(record: ClientRecord, response: object) -> None:
    """Record what the response tells, as far as it is one of HTTP."""
    status = getattr(response, "status_code", None)
    record.status = (status or None) if isinstance(status, int) else None
    headers = getattr(response, "headers", None)
    if not isinstance(headers, Mapping):
        return
    version, timing = headers.get("X-Version"), headers.get("Server-Timing")
    record.version = None if version is None else str(version)
    # Where there are several lines, FastHttpUser has a list of them. HttpUser joins them.
    record.held_seconds = held_seconds(map(str, timing if isinstance(timing, list) else [timing]))


def _mask_of(response: object) -> Mask:
    """Masks what the request of this response sent: an error may repeat it."""
    request = getattr(response, "request", None)
    headers = getattr(request, "headers", None)
    sent = {str(name): str(value) for name, value in headers.items()} if isinstance(headers, Mapping) else {}
    body = getattr(request, "body", None) or getattr(request, "payload", None)
    body = body.encode(errors="replace") if isinstance(body, str) else body
    return Mask.of_request(sent, body if isinstance(body, bytes) else None, str(getattr(request, "url", "")))


def _shape_of(response: object, mask: Mask, *, is_good: bool) -> Shape | None:
    """The shape of an answer whose body the client has read. What was streamed is the file's to read."""
    headers = getattr(response, "headers", None)
    read = (getattr(response, name, None) for name in _BODIES)
    body = next((each for each in read if isinstance(each, bytes)), None)
    if not isinstance(headers, Mapping) or body is None:
        return None
    # The clients follow redirects: the last one tells where to.
    redirects = getattr(response, "history", None) or [response]
    location = str(redirects[-1].headers.get("Location") or "")
    return shape_of(str(headers.get("Content-Type") or ""), "", location, body, is_good=is_good, mask=mask)


def _failure_without_answer(response: object) -> BaseException | None:
    """Why a request got no status. Both of Locust's clients make up a response then, with the status 0."""
    error = getattr(response, "error", None)
    return error if isinstance(error, BaseException) and getattr(response, "status_code", None) == 0 else None


def fate_of(exception: object) -> tuple[str, str | None, str | None]:
    """Return the class of a request, the name of its error and a detail, from the exception that Locust was told.

    Clients wrap the error of the socket several times: the innermost one that says how the request ended decides. If
    the file itself declares a failure, the request was answered, but not as it should be.
    """
    if not exception:
        return ANSWERED, None, None
    if not isinstance(exception, BaseException):
        return HTTP_ERROR, type(exception).__name__, str(exception)
    detail = _first_line(exception)
    chain = list(_chain(exception))
    names = [type(cause).__name__ for cause in chain]
    if known := _innermost(chain, _tells_the_end):
        return classify(known, "head")[0], name_of(known), detail
    for request_class, word in _CLASS_OF_NAMES.items():
        if any(word in name for name in names):
            return request_class, names[0], detail
    if known := _innermost(chain, lambda cause: isinstance(cause, http.client.HTTPException)):
        return classify(known, "head")[0], name_of(known), detail
    return HTTP_ERROR, names[0], detail


def _first_line(error: BaseException) -> str:
    """Below it, an error may show the whole answer. What the file itself declares is kept."""
    text = str(error).strip()
    shown = text if isinstance(error, errors.CatchResponseError) else text.partition("\n")[0]
    return f"{type(error).__name__}: {shown}".removesuffix(": ")


def _innermost(
    chain: list[BaseException], is_wanted: Callable[[BaseException], bool]
) -> OSError | http.client.HTTPException | None:
    found = next((cause for cause in reversed(chain) if is_wanted(cause)), None)
    return cast("OSError | http.client.HTTPException | None", found)


def _tells_the_end(error: BaseException) -> bool:
    return _is_numbered(error) or isinstance(error, TimeoutError | socket.gaierror)


def _is_numbered(error: BaseException) -> bool:
    """Whether it is one of a socket. That of a file names it."""
    return isinstance(error, OSError) and bool(error.errno) and error.filename is None


def _chain(error: BaseException, depth: int = 8) -> Iterator[BaseException]:
    """Yield an error and the errors that it wraps, the outermost first."""
    yield error
    inner = [error.__cause__, error.__context__, *(getattr(error, name, None) for name in _WRAPPED), *error.args]
    for each in inner:
        if isinstance(each, BaseException) and depth:
            yield from _chain(each, depth - 1)


def note_forgotten(note: Callable[[dict[str, Any]], None]) -> None:
    """Note the requests, too, for which Locust fires no event: the file failed while it judged the answer.

    So it goes with a page of a proxy where JSON should be, whatever its status. Where the file only leaves its
    task, the status decides.
    """
    for manager in (clients.ResponseContextManager, fasthttp.ResponseContextManager):
        manager.__exit__ = _noting(manager.__exit__, note)  # type: ignore[method-assign]


def _noting(leave: Callable[..., bool], note: Callable[[dict[str, Any]], None]) -> Callable[..., bool]:
    def leave_and_note(response: Any, kind: object, error: object, trace: object) -> bool:
        if kind is not None and response._manual_result is None and not isinstance(error, errors.ResponseError):
            failure = error if _is_verdict(error) else None
            try:
                response.raise_for_status()
            except fasthttp.FAILURE_EXCEPTIONS as found:
                failure = found
            note({**response.request_meta, "exception": failure})
        return leave(response, kind, error, trace)

    return leave_and_note


def _is_verdict(error: object) -> bool:
    """Whether the answer was not good, as opposed to a user that stops. Gevent's timeout is no `Exception`."""
    return isinstance(error, Exception | gevent.Timeout) and not isinstance(error, _STOPS)


def clean_reports(environment: Environment) -> None:
    """Remove URLs' secrets and the request's own values from Locust's reports: names, errors, and those of the file."""
    # Listeners run in order, and Locust's own gets no response.
    current: dict[str, Any] = {}
    environment.events.request._handlers.insert(0, lambda **event: current.update(response=event.get("response")))
    stats, runner = environment.stats, environment.runner
    assert runner is not None
    log_request, log_error, log_exception = stats.log_request, stats.log_error, runner.log_exception

    def note_request(method: str, name: str, response_time: int, content_length: int) -> None:
        log_request(method, url_without_secrets(str(name)), response_time, content_length)

    def note_error(method: str, name: str, error: Exception | str | None) -> None:
        text = without_secrets(StatsError.parse_error(error), str(name))
        log_error(method, url_without_secrets(str(name)), printable(_mask_of(current.get("response"))(text)))

    def note_exception(node_id: str, msg: str, formatted_tb: str) -> None:
        log_exception(node_id, without_secrets(msg), without_secrets(formatted_tb))

    stats.log_request, stats.log_error, runner.log_exception = note_request, note_error, note_exception  # type: ignore[method-assign]


@events.test_start.add_listener  # type: ignore[untyped-decorator]
def start(environment: Environment, **_: Any) -> None:
    if targets := os.environ.get("SWARM_TARGETS"):
        follow_tasks(str(environment.host), pathlib.Path(targets))
    clean_reports(environment)
    observer = Observer(environment)
    note_forgotten(observer.note)
    environment.events.request.add_listener(lambda **event: observer.note(event))  # type: ignore[no-untyped-call]
    environment.events.test_stopping.add_listener(lambda **_: observer.begin_to_stop())  # type: ignore[no-untyped-call]
    environment.events.test_stop.add_listener(lambda **_: observer.close())  # type: ignore[no-untyped-call]
