"""Groups the lines of a log into kinds, by their templates. Pure.

As in Drain (He et al., 2017), a line joins the most similar template of its length and first word, and the words in
which they differ become wildcards.
"""

from __future__ import annotations

import dataclasses
import re
from collections import defaultdict
from collections.abc import Iterable

from pytest_swarm.analysis.log_errors import shows_wrong_schema

MAX_TEMPLATES = 500
_ANY = "*"
_MIN_SIMILARITY = 0.5
_MAX_WORDS = 80
_WORD = re.compile(r"""(?<!\w)'[^']{0,80}'|(?<![\w=:])"[^"]{0,80}"|[\w@.+-]+""")
"""Matches a word. A quoted value counts as one word, except for the message in `msg="..."`."""
_VARYING = re.compile(r"[\d@]|^(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun)$")


@dataclasses.dataclass
class LogTemplate:
    number: int
    words: list[str]

    def matches(self, words: list[str]) -> bool:
        """Whether a line of its length differs only where earlier lines did."""
        return all(own in (_ANY, word) for own, word in zip(self.words, words, strict=True))

    def similarity(self, words: list[str]) -> float:
        if self.matches(words):
            return 1.0
        equal = sum(own == word != _ANY for own, word in zip(self.words, words, strict=True))
        return equal / max(len(words) - words.count(_ANY), 1)


def words_in(line: str) -> list[str]:
    """Split a line, with a wildcard for each run of words that always vary, such as times and addresses."""
    words: list[str] = []
    for word in _WORD.findall(line)[:_MAX_WORDS]:
        if not _VARYING.search(word):
            words.append(word)
        elif words[-1:] != [_ANY]:
            words.append(_ANY)
    # The name of a missing column is not a varying value: another name is another fault.
    return [" ".join(words)] if shows_wrong_schema(line) else words


class Templates:
    def __init__(self) -> None:
        self._groups: dict[tuple[int, str], list[LogTemplate]] = defaultdict(list)
        self._count = 0

    def closest(self, words: list[str]) -> LogTemplate | None:
        """Return the template that a line would join."""
        best = max(self._groups.get(_group(words), ()), key=lambda template: template.similarity(words), default=None)
        return best if best and best.similarity(words) >= _MIN_SIMILARITY else None

    def add(self, words: list[str]) -> int:
        """Learn a line, and return the number of its kind. Kinds beyond `MAX_TEMPLATES` share the number 0."""
        if template := self.closest(words):
            template.words = [own if own == word else _ANY for own, word in zip(template.words, words, strict=True)]
            return template.number
        if self._count == MAX_TEMPLATES:
            return 0
        self._count += 1
        self._groups[_group(words)].append(LogTemplate(self._count, words))
        return self._count


def share_a_kind(lines: Iterable[str], others: Iterable[str]) -> bool:
    templates = Templates()
    for line in lines:
        templates.add(words_in(line))
    return any(templates.closest(words_in(line)) for line in others)


def _group(words: list[str]) -> tuple[int, str]:
    return len(words), next((word for word in words if word != _ANY), "")
