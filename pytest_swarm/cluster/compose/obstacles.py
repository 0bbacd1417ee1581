"""Words everything that keeps a stack from being tested as one error. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.runtime.messages import KEYWORDS, Dialect, Message

Text = Message | str


def distinct(texts: Iterable[Text]) -> list[Text]:
    return list({str(text): text for text in texts if text}.values())


class Relative(Message):
    """A text whose paths begin at a folder, which may be a temporary export."""

    def __init__(self, text: Text, folder: Path) -> None:
        super().__init__("{text}", text=text)
        self._prefix = f"{folder}/"

    def render(self, dialect: Dialect = KEYWORDS) -> str:
        return super().render(dialect).replace(self._prefix, "./")


class Obstacles(BadStack):
    """The `caveats` do not stop a test, but may fail its next attempt."""

    @classmethod
    def of(cls, obstacles: Iterable[Text], caveats: Iterable[Text] = ()) -> Obstacles:
        # Commands print an error as one line, so each item has its own punctuation.
        lines = distinct(obstacles)
        if len(lines) > 1:
            numbered = [Message("({number}) {text}.", number=number, text=text) for number, text in enumerate(lines, 1)]
            lines = [f"the stack has {len(lines)} obstacles:", *numbered]
        notes = [Message("(Note: {text}.)", text=text) for text in distinct(caveats)]
        return cls(Message.join("\n  ", [*lines, *notes]))
