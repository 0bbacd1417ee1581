"""Keeps secrets and accepted statuses out of Locust's statistics, and so out of its HTML and CSV reports."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from gevent import local
from locust import runners
from locust.env import Environment
from locust.stats import StatsError

from swarm_loadgen import patches
from swarm_loadgen.placeholders import redact_url, redact_urls
from swarm_loadgen.user_file.accepted import Accepted, accepts
from swarm_loadgen.user_file.events import MAX_MESSAGE_LENGTH, mask_of, masked_path, path_of


class LocustReports:
    """Each method that replaces one of Locust's receives the original first."""

    def __init__(self, accepted: Accepted) -> None:
        self._accepted = accepted
        self._user = local.local()

    def filter(self, environment: Environment) -> None:
        patches.listen_first(environment.events.request, self._on_request)
        patches.LOG_REQUEST.wrap(self._log_request)
        patches.LOG_ERROR.wrap(self._log_error)
        patches.LOG_EXCEPTION.wrap(self._log_exception)
        patches.RENDER_REPORT.wrap(self._render)
        if isinstance(environment.runner, runners.WorkerRunner):
            patches.SEND_MESSAGE.wrap(self._send)

    def _on_request(self, response: object = None, **_: Any) -> None:
        """Locust's own listener does not pass the response on."""
        self._user.response = response

    @property
    def _response(self) -> object:
        return getattr(self._user, "response", None)

    def _redacted(self, message: str) -> str:
        return mask_of(self._response).quote(message[:MAX_MESSAGE_LENGTH])

    def _log_request(
        self, log: Callable[..., None], stats: object, method: str, name: str, *arguments: Any, **keywords: Any
    ) -> None:
        log(stats, method, masked_path(redact_url(str(name))), *arguments, **keywords)

    def _log_error(self, log: Callable[..., None], stats: object, method: str, name: str, error: Any) -> None:
        # A file's own threshold, which reads these statistics, must not count an accepted status.
        status = getattr(self._response, "status_code", None)
        path = path_of(method, str(name))
        if not accepts(self._accepted, method, (path, masked_path(path)), status):
            text = redact_urls(StatsError.parse_error(error), str(name))
            log(stats, method, masked_path(redact_url(str(name))), self._redacted(text))

    def _log_exception(
        self, log: Callable[..., None], runner: object, node_id: str, msg: str, formatted_tb: str
    ) -> None:
        # The frames are source code, in which `token = login()` would look like a secret.
        frames = redact_urls(mask_of(None).for_messages.clean(formatted_tb))
        log(runner, node_id, self._redacted(msg), frames)

    def _send(self, send: Callable[..., None], socket: object, msg: Any) -> None:
        if msg.type == "exception":
            msg.data["msg"] = self._redacted(msg.data["msg"])
        send(socket, msg)

    def _render(self, render: Callable[..., str], *arguments: Any, **keywords: Any) -> str:
        fields = keywords["template_args"]
        fields["host"] = masked_path(redact_url(fields["host"]))
        return render(*arguments, **keywords)
