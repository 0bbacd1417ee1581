"""Collects the exceptions of tasks, each with its line and the user's previous request."""

from __future__ import annotations

import os
import time
import traceback
from pathlib import Path
from types import TracebackType
from typing import Any

from gevent import local

from swarm_loadgen.placeholders import redact_urls
from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.user_file.events import MAX_MESSAGE_LENGTH, mask_of
from swarm_loadgen.user_file.reports import TaskError

_GENERATOR = Path(__file__).parents[1]
_MAX_LENGTH = 200


class TaskErrors:
    def __init__(self, user_file: str) -> None:
        self._folders = (Path.cwd(), Path(user_file).parent)
        self._user = local.local()
        self._errors: dict[tuple[str, str, bool], TaskError] = {}

    def on_response(self, record: ClientRecord, response: object) -> None:
        has_failed = record.request_class != ANSWERED
        self._user.previous = (record.request_id, has_failed, response)

    def on_error(self, exception: BaseException, tb: TracebackType | None, **_: Any) -> None:
        # A lost request explains one exception. Later tasks may raise before they send another.
        request_id, has_failed, response = getattr(self._user, "previous", ("", False, None))
        self._user.previous = (request_id, False, response)
        location, source = self._line_of(tb)
        kind = type(exception).__name__
        key = (location, kind, has_failed)
        if key in self._errors:
            self._errors[key].count += 1
            return
        mask = mask_of(response)
        # Further lines may contain the whole response.
        message = mask.quote(str(exception)[:MAX_MESSAGE_LENGTH]).strip().partition("\n")[0]
        self._errors[key] = TaskError(
            time=time.time(),
            location=location,
            source=redact_urls(mask.for_messages.clean(source))[:_MAX_LENGTH],
            kind=kind,
            message=message[:_MAX_LENGTH],
            request_id=request_id,
            follows_failure=has_failed,
        )

    def take(self) -> list[TaskError]:
        """Return the errors since the previous call."""
        errors = list(self._errors.values())
        self._errors.clear()
        return errors

    def _line_of(self, tb: TracebackType | None) -> tuple[str, str]:
        """Return the location and the source of the innermost line in the user's files, or else in any file."""
        frames = traceback.extract_tb(tb)
        for frame in reversed(frames):
            path = Path(frame.filename)
            if "site-packages" in path.parts or path.is_relative_to(_GENERATOR):
                continue
            for folder in self._folders:
                if path.is_relative_to(folder):
                    return f"{path.relative_to(folder)}:{frame.lineno}", frame.line or ""
        if not frames:
            return "an unknown line", ""
        return f"{os.path.basename(frames[-1].filename)}:{frames[-1].lineno}", frames[-1].line or ""
