"""Lets git compare files outside a repository, so that the result equals that of a pull request. Raises BadStack."""

from __future__ import annotations

import os
import re
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Literal, NamedTuple

from pytest_swarm.stack.git import git

_HUNK = re.compile(r"^@@ -(\d+)(?:,(\d+))? \+(\d+)(?:,(\d+))? @@", re.MULTILINE)
_CONTEXT_LINES = 2


class Hunk(NamedTuple):
    """The numbers of its lines in each version. An empty range starts at the following line."""

    removed: range
    added: range


def hunks_between(old: Sequence[str], new: Sequence[str]) -> list[Hunk]:
    before, after = ({Path("file"): "\n".join([*lines, ""]).encode()} for lines in (old, new))
    found = _HUNK.findall(_diff(before, after, "--unified=0", "--text"))
    return [Hunk(_range(*numbers[:2]), _range(*numbers[2:])) for numbers in found]


def renames(removed: Mapping[Path, bytes], added: Mapping[Path, bytes]) -> dict[Path, Path]:
    """Return the earlier path of each added file that git takes for a renamed one."""
    if not (removed and added):
        return {}
    fields = _diff(removed, added, "--find-renames", "--diff-filter=R", "--name-status", "-z").split("\0")
    pairs = zip(fields[1::3], fields[2::3], strict=True)
    return {Path(new).relative_to("new"): Path(old).relative_to("old") for old, new in pairs}


def unified(
    hunks: Sequence[Hunk], old: Sequence[str], new: Sequence[str]
) -> Iterator[tuple[Literal["+", "-", " "], int, str]]:
    """Yield the sign, the number in the new version, and the text of each changed line and its neighbours."""
    removed = {hunk.added.start: hunk.removed for hunk in hunks}
    added = {line for hunk in hunks for line in hunk.added}
    near = (range(hunk.added.start - _CONTEXT_LINES, hunk.added.stop + _CONTEXT_LINES) for hunk in hunks)
    for line in sorted(set().union(*near)):
        yield from (("-", line, old[each - 1]) for each in removed.get(line, ()))
        if 0 < line <= len(new):
            yield "+" if line in added else " ", line, new[line - 1]


def _range(first: str, count: str) -> range:
    start = int(first) + (count == "0")
    return range(start, start + int(count or 1))


def _diff(old: Mapping[Path, bytes], new: Mapping[Path, bytes], *options: str) -> str:
    # The user's settings may choose another algorithm or program.
    environment = {"PATH": os.environ.get("PATH", os.defpath), "GIT_CONFIG_NOSYSTEM": "1", "GIT_DIR": os.devnull}
    with tempfile.TemporaryDirectory() as folder:
        for version, files in (("old", old), ("new", new)):
            for path, content in files.items():
                Path(folder, version, path).parent.mkdir(parents=True, exist_ok=True)
                Path(folder, version, path).write_bytes(content)
        return git(Path(folder), "diff", "--no-index", *options, "old", "new", environment=environment, statuses=(0, 1))
