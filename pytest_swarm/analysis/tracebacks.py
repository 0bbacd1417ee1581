"""Finds the whole entry of a logged error, and the project's own frames in it. Pure."""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.log_errors import failures_in, is_continuation
from pytest_swarm.analysis.log_frames import ESCAPES, TRACEBACK

SUFFIXES = (".py", ".rb", ".js", ".cjs", ".mjs", ".ts", ".java", ".kt", ".scala", ".go", ".php", ".cs", ".rs", ".ex")
_PLACE = re.compile(
    rf"(?:(?<![\w.$])(?P<package>(?:[a-z]\w*\.)+)[\w$]+\.[\w$<>-]+\(|(?<![\w./@+~-]))"
    rf"(?P<path>[\w./@+~-]+(?:{'|'.join(map(re.escape, SUFFIXES))}))"
    r"""(?:", line |:line | on line |", ?"line(?:no|Number)?": ?|[:(])(?P<line>\d{1,7})\b"""
)
_ESCAPED = re.compile(r"\\+([nt/\"])")
_LIBRARY = re.compile(
    r"(?:^|/)(?:node_modules|vendor|gems|dist-packages|pkg/mod|\.cargo|rustc|(?:local/go|lib/go[^/]*)/src|lib/(?:python|ruby)[^/]*)/"
    r"|/usr/share/(?:php|nodejs|gocode)/"  # a distribution's packages; /usr/share/nginx may hold the project
    r"|^(?:net|runtime|database|encoding|reflect|sync)/"  # Go, built with -trimpath
)
_OUTERMOST_FIRST = re.compile(rf'{re.escape(TRACEBACK)}|"lineno"')
_MAX_LINES = 300
_MAX_CHARACTERS = 100_000
_SAME_WRITE_SECONDS = 0.05
_MAX_DETAILS = 3


class ProjectFrame(NamedTuple):
    path: str
    line: int


def entry_around(lines: Sequence[tuple[float, str]], index: int) -> list[str]:
    """Return the lines of the error at this index: Python's traceback before it, or any other one after it."""
    before = [text for _, text in lines[max(0, index - _MAX_LINES) : index + 1]]
    start = max((number for number, text in enumerate(before) if TRACEBACK in text), default=None)
    if start is not None and not any(each.is_exception for each in failures_in(before[start:-1])):
        return before[start:]
    entry = before[-1:]
    for text in _written_with(lines, index):
        if TRACEBACK in text or (not text.startswith("Caused by") and any(failures_in([text]))):
            break
        entry.append(text)
    return entry


def details_after(lines: Sequence[tuple[float, str]], index: int) -> list[str]:
    """Return the further lines of an error's message, if its first one announces them."""
    if not re.search(r"(?::|errors? for \S+)$", lines[index][1].rstrip()):
        return []
    return list(itertools.takewhile(is_continuation, _written_with(lines, index)))[:_MAX_DETAILS]


def frames_in(entry: Sequence[str], paths: Collection[str]) -> list[ProjectFrame]:
    """Return the frames that are in one of the project's `paths`, the innermost first."""
    text = ESCAPES.sub("", "\n".join(entry)[:_MAX_CHARACTERS])
    text = _ESCAPED.sub(lambda found: {"n": "\n", "t": "\t"}.get(found[1], found[1]), text)
    # The JVM prints the root cause last, and Go the functions that have recovered from a panic first.
    causes = text.rpartition("runtime/panic.go:")[2].split("Caused by: ")
    places = [place for cause in reversed(causes) for place in _PLACE.finditer(cause)]
    frames = []
    for place in reversed(places) if _OUTERMOST_FIRST.search(text) else places:
        if path := _own_path(place["path"], (place["package"] or "").replace(".", "/"), paths):
            frames.append(ProjectFrame(path, int(place["line"])))
    return list(dict.fromkeys(frames))


def _written_with(lines: Sequence[tuple[float, str]], index: int) -> Iterator[str]:
    following = lines[index + 1 : index + _MAX_LINES]
    return (text for moment, text in following if moment <= lines[index][0] + _SAME_WRITE_SECONDS)


def _own_path(path: str, package: str, paths: Collection[str]) -> str:
    """Return the one file whose path ends most like that in the container, or "". A package must match whole."""
    installed = path.partition("site-packages/")[2]
    if whole := package + path if package else installed if "/" in installed else "":
        same = [own for own in paths if f"/{own}".endswith(f"/{whole}")]
        return same[0] if len(same) == 1 else ""
    parts = path.split("/")
    same = [] if _LIBRARY.search(path) else [own for own in paths if own.rpartition("/")[2] == parts[-1]]
    # Of equally long matches, a file that the container's path contains whole wins.
    scores = {own: (_common_end(own.split("/"), parts), f"/{path}".endswith(f"/{own}")) for own in same}
    best = [own for own in same if scores[own] == max(scores.values())]
    return best[0] if len(best) == 1 else ""


def _common_end(first: Sequence[str], second: Sequence[str]) -> int:
    pairs = zip(reversed(first), reversed(second), strict=False)
    return sum(1 for _ in itertools.takewhile(lambda pair: pair[0] == pair[1], pairs))
