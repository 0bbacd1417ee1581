"""Derives display names and folder names from pytest node ids. Pure.

A node id is `folder/test_shop.py::TestShop::test_update[parameters]`. Parameters may contain anything, even `::`.
"""

from __future__ import annotations

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence

# File systems allow 255 bytes, and the extension must fit too.
_READABLE_MAX = 120
_DIGEST_LENGTH = 10
_OF_BENCHMARK = re.compile(r"bench::(?:.*::)?([^:]+)\[(orchestrator|docker)-(?:mesh|host)-run(\d+)\](?: load1)?")


def split_node_id(test: str) -> tuple[str, str, str]:
    """Return the file, the name with its classes, and the parameters with their brackets, if there are any."""
    file, _, rest = test.partition("::")
    name, bracket, parameters = rest.partition("[")
    return file, name, bracket + parameters


def name_with_file(test: str) -> str:
    """Drop the folders: `test_shop.py::test_update[stop-first]`."""
    file, name, parameters = split_node_id(test)
    return f"{file.rpartition('/')[2]}::{name}{parameters}" if name else test


def by_itself(test: str) -> str:
    """Drop the file and the classes: `test_update[stop-first]`."""
    _, name, parameters = split_node_id(test)
    return name.rpartition("::")[2] + parameters if name else test


def short_names(
    tests: Iterable[str], forms: Sequence[Callable[[str], str]] = (name_with_file, by_itself)
) -> Mapping[str, str]:
    """Return a short name for each test: the last of these forms that is unique, or else the full id."""
    distinct = dict.fromkeys(tests)
    names = {test: test for test in distinct}
    for shorten in forms:
        times = Counter(map(shorten, distinct))
        names |= {test: shorten(test) for test in distinct if times[shorten(test)] == 1}
    return names


def run_title(name: str) -> str:
    """Return a benchmark's run as `article on swarmd, run 1`, and any other name as it is. Baselines keep the name."""
    match = _OF_BENCHMARK.fullmatch(name)
    if match is None:
        return name
    scenario, engine, number = match.groups()
    return f"{scenario} on {'Docker' if engine == 'docker' else 'swarmd'}, run {number}"


def folder_name(test: str) -> str:
    """Return a safe file name. A digest of the full id keeps it unique when characters are replaced or cut off."""
    readable = re.sub(r"[^A-Za-z0-9_.-]+", "_", name_with_file(test))[:_READABLE_MAX].strip("_.-")
    digest = hashlib.sha256(test.encode(errors="surrogatepass")).hexdigest()[:_DIGEST_LENGTH]
    return f"{readable}-{digest}" if readable else digest


def name_of_format_1(test: str) -> str:
    """Return the name of the test in format 1 baselines, which may not be unique."""
    return test.rpartition("/")[2]
