"""Follows a page as its reader does: saves its files, applies its diffs, and compares its outputs with real ones."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.manual.documents import CHECKOUT, tokens
from tests.support.printed import unwrapped

TUTORIAL = CHECKOUT / "docs/guide/tutorial.md"
CLUSTER_GUIDE = CHECKOUT / "docs/guide/scaling-dns-failover.md"
TUTORIALS = (CHECKOUT / "README.md", TUTORIAL, CLUSTER_GUIDE, CHECKOUT / "docs/guide/ci.md")
RELEASE_GUIDES = (CHECKOUT / "docs/guide/what-a-pass-means.md", CHECKOUT / "docs/guide/read-a-failure.md")
"""The pages that show the output of the example shop's test."""
RECIPES = CHECKOUT / "docs/guide/recipes.md"


class Step(NamedTuple):
    """One run of pytest: the files at that point, by name, and the output that the page shows."""

    files: dict[str, str]
    arguments: list[str]
    shown: str


def steps_of(page: Path) -> Iterator[Step]:
    """A block names its file in its first line, and a diff applies to the last file. A step shows its output."""
    files: dict[str, str] = {}
    name = ""
    for block in tokens(page):
        first_line, _, rest = block.content.partition("\n")
        if block.info in ("python", "yaml") and first_line.startswith("# "):
            name = first_line.removeprefix("# ")
            files[name] = block.content
        elif block.info == "diff":
            files[name] = _patched(files[name], block.content)
        elif block.info == "console" and first_line.startswith("$ pytest ") and rest:
            yield Step(dict(files), shlex.split(first_line)[2:], rest)


def _patched(source: str, diff: str) -> str:
    lines = diff.splitlines(keepends=True)
    old = "".join(line[1:] for line in lines if not line.startswith("+"))
    new = "".join(line[1:] for line in lines if not line.startswith("-"))
    assert source.count(old) == 1, f"the file must contain this once:\n{old}"
    return source.replace(old, new)


def missing_passages(shown: str, printed: str) -> list[str]:
    """Return the passages between the lines `...` that were not printed, or not in that order."""
    missing = []
    rest = _comparable(printed)
    for passage in filter(None, re.split(r"^\.\.\.\n", shown, flags=re.M)):
        _, found, after = rest.partition(_comparable(passage))
        if found:
            rest = after
        else:
            missing.append(passage)
    return missing


def _comparable(output: str) -> str:
    """Ignore numbers, and the line breaks, units and table rules that depend on them. A count of 0 stays."""
    without_margin = re.sub(r"^E\b", "", output, flags=re.M)
    without_rules = re.sub(r"--+", "--", unwrapped(without_margin))
    return re.sub(r"(\d+\.\d+|[1-9]\d*)(m?s\b)?", "N", without_rules)
