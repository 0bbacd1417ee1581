"""Lines with colour, for terminals that want it. Pure."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import NamedTuple


class Style(enum.StrEnum):
    """Each value is an SGR parameter."""

    PLAIN = ""
    GOOD = "1;32"
    BAD = "1;31"
    WARNING = "1;33"
    TITLE = "1"
    LABEL = "36"


class Styled(NamedTuple):
    """A line whose first `length` characters have a style."""

    text: str
    style: Style = Style.PLAIN
    length: int = 0

    def coloured(self) -> str:
        head = self.text[: self.length]
        rest = self.text[self.length :]
        return f"\x1b[{self.style}m{head}\x1b[0m{rest}" if head and self.style else self.text


class RunnerCommand(str):
    """A line that a CI runner is meant to execute. Any other output may quote a log, and is kept from that."""


def wants_colour(environment: Mapping[str, str], *, is_terminal: bool) -> bool:
    """Follow NO_COLOR and FORCE_COLOR, as Python and pytest do."""
    if environment.get("NO_COLOR"):
        return False
    return bool(environment.get("FORCE_COLOR")) or (is_terminal and environment.get("TERM") != "dumb")
