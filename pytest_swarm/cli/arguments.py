"""Argument types for argparse."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from typing import TypeVar

from pytest_swarm.options import positive

Value = TypeVar("Value")


def argument(read: Callable[[str], Value], *, quotes: bool = True) -> Callable[[str], Value]:
    """Let argparse say why a value cannot be read, and unless `quotes` is false, what was given."""

    def parse(text: str) -> Value:
        try:
            return read(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(f"{error}, not {text!r}" if quotes else str(error)) from None

    return parse


count = argument(positive)
"""Reads a number of things."""
