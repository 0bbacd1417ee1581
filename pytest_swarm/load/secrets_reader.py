"""Moves the secrets that a Locust file has sent from its results to the values that reports mask."""

from __future__ import annotations

import json
import threading
from concurrent.futures import Future
from pathlib import Path

from pytest_swarm.runtime.background import in_background
from swarm_loadgen.user_file.reports import SECRETS_FILE

_POLL_SECONDS = 0.1


class SecretsReader:
    """Adds the secrets that a load sends to `confidential`.

    It does so while the load runs, because a failing change quotes logs before the load ends.
    """

    def __init__(self, results: Path, confidential: set[str]) -> None:
        self._file = results / SECRETS_FILE
        self._confidential = confidential
        self._reading = threading.Lock()
        self._has_stopped = threading.Event()
        self._polling: Future[None] | None = None

    def start(self) -> None:
        self._polling = in_background(self._poll, "secrets")

    def read(self) -> None:
        with self._reading:
            try:
                # The generator may replace the file at any time, and that version must not be removed unread.
                taken = self._file.replace(self._file.with_suffix(".taken"))
            except FileNotFoundError:
                return
            self._confidential.update(json.loads(taken.read_text(encoding="utf-8")))
            taken.unlink()

    def stop(self) -> None:
        """Read the last secrets, and remove partial copies of the file. Safe without `start`."""
        self._has_stopped.set()
        try:
            if self._polling is not None:
                self._polling.result()
            self.read()
        finally:
            for file in self._file.parent.glob(f"{SECRETS_FILE}*"):
                file.unlink(missing_ok=True)

    def _poll(self) -> None:
        while not self._has_stopped.wait(_POLL_SECONDS):
            self.read()
