"""Runs a function that may hang in a thread, and hands its result or its exception to the caller."""

from __future__ import annotations

import contextvars
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

_Value = TypeVar("_Value")
_CANCELLATION: contextvars.ContextVar[threading.Event | None] = contextvars.ContextVar("cancellation", default=None)


class Cancelled(Exception):
    """Nobody waits for this thread's result any longer."""


def in_background(function: Callable[[], _Value], name: str, cancel: threading.Event | None = None) -> Future[_Value]:
    """Unlike the threads of an executor, this one does not delay the exit of the process.

    Once `cancel` is set, the next wait of the function, or of a thread that it has started here, raises Cancelled.
    """
    cancel = cancel or _CANCELLATION.get()
    future: Future[_Value] = Future()

    def run() -> None:
        _CANCELLATION.set(cancel)
        try:
            future.set_result(function())
        except Exception as error:  # noqa: BLE001 - `Future.result` raises it
            future.set_exception(error)

    threading.Thread(target=run, name=name, daemon=True).start()
    return future


def raise_if_cancelled() -> None:
    if (cancel := _CANCELLATION.get()) and cancel.is_set():
        raise Cancelled


def raise_if_failed(future: Future[None]) -> None:
    """Raise what the function has raised so far, without waiting for it."""
    if future.done():
        future.result()
