"""Reads the structure of a source file from its indentation, after its literals and comments are masked. Pure."""

from __future__ import annotations

import itertools
import re
from collections.abc import Sequence

_OPENER = re.compile(
    r".*(?:[:{]|\bdo(?: \|.*\|)?)(?: \*)?|(?:if|unless|els(?:e|if)|when|while|until|rescue|ensure)\b.*"
)
_IMPORT = re.compile(r"^[ \t]*(?:(?:from \S+ )?import\b(?: ?[({][^)}]*[)}])?|.*\brequire(?:_relative)?\b).*", re.M)
_DEFINITION = re.compile(r"\s*(?:@|(?:export |default |async )*(?:def|function|class|module)\b[ *]*(?:self\.)?(\w*))")
_IRREGULAR = re.compile(
    r"(?<!lru_)(?<!functools\.)cache(?!d_property)|redis|timer|setinterval|settimeout|schedul|cron|periodic"
    r"|\b(?:while|loop)\b.*sleep",
    re.IGNORECASE | re.DOTALL,
)
"""What lets code run in the measured tasks, but not in a later copy: a shared cache, or a timer."""
_NAME = re.compile(r"\w+")


class Outline:
    """Lines are numbered from 1."""

    def __init__(self, masked: Sequence[str]) -> None:
        self._lines = ["", *masked]
        text = _IMPORT.sub(lambda found: "\n" * found[0].count("\n"), "\n".join(self._lines))
        self._without_imports = text.split("\n")
        self._headers = self._find_headers()

    def depth(self, line: int) -> int:
        return len(self._lines[line]) - len(self._lines[line].lstrip())

    def branch(self, line: int, function: int) -> int:
        """Return the line that opens the branch around a line, or 0 for the body of its function."""
        header = self._headers[line]
        return header if header > function and self.depth(header) > self.depth(function) else 0

    def is_declaration(self, line: int) -> bool:
        """Whether a line only imports something, or begins a class or a function."""
        text = self._without_imports[line]
        return text.strip() in ("", "*") or _DEFINITION.match(text) is not None

    def irregular_lines(self) -> set[int]:
        """Return the lines of the definitions that use a shared cache or a timer, and of those that they name."""
        parts = {part: "\n".join(self._without_imports[part.start : part.stop]) for part in self._parts()}
        found = [part for part, text in parts.items() if _IRREGULAR.search(text)]
        defined = {
            part: {each[1] for each in map(_DEFINITION.match, parts[part].split("\n")) if each} for part in parts
        }
        for part in found:  # it grows meanwhile
            names = set(_NAME.findall(parts[part]))
            found += [other for other in parts if other not in found and defined[other] & names]
        return set(itertools.chain.from_iterable(found))

    def _parts(self) -> list[range]:
        """Split the file before each definition with its decorators, and before each statement at the top level."""
        starts = []
        is_decorated = False
        for number, text in enumerate(self._lines):
            if _DEFINITION.match(text) or _NAME.match(text):
                starts += [] if is_decorated else [number]
                is_decorated = text.lstrip().startswith("@")
        return list(itertools.starmap(range, itertools.pairwise([*starts, len(self._lines)])))

    def _find_headers(self) -> list[int]:
        headers = []
        opened: list[int] = []
        for number, line in enumerate(self._lines):
            text = line.strip()
            # The further lines of a string may have any indentation.
            while opened and text and not text.startswith("*") and self.depth(opened[-1]) >= self.depth(number):
                opened.pop()
            headers.append(opened[-1] if opened else 0)
            opened += [number] if _OPENER.fullmatch(text) else []
        return headers
