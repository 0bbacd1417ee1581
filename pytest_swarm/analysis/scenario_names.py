"""Names tests: by the whole node id, which is unique, by a shorter name in tables, and by the name of a folder. Pure.

A node id is `folder/test_shop.py::TestShop::test_update[parameters]`. Parameters may have anything in them, even `::`.
"""

from __future__ import annotations

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence

# File systems allow 255 bytes, and the ending of a file name has to fit in, too.
_READABLE_MAX = 120
_DIGEST_LENGTH = 10


def split_node_id(test: str) -> tuple[str, str, str]:
    """Return the file, the name with its classes, and the parameters with their brackets, if there are any."""
    file, _, rest = test.partition("::")
    name, bracket, parameters = rest.partition("[")
    return file, name, bracket + parameters


def in_its_file(test: str) -> str:
    """Name the test with its file, but without the folders above: `test_shop.py::test_update[stop-first]`."""
    file, name, parameters = split_node_id(test)
    return f"{file.rpartition('/')[2]}::{name}{parameters}" if name else test


def by_itself(test: str) -> str:
    """Name the test without its file and classes: `test_update[stop-first]`."""
    _, name, parameters = split_node_id(test)
    return name.rpartition("::")[2] + parameters if name else test


def short_names(
    tests: Iterable[str], forms: Sequence[Callable[[str], str]] = (in_its_file, by_itself)
) -> Mapping[str, str]:
    """Return a short name for each test: the last of these forms that no other test has, or else its whole id."""
    distinct = dict.fromkeys(tests)
    names = {test: test for test in distinct}
    for shorten in forms:
        times = Counter(map(shorten, distinct))
        names |= {test: shorten(test) for test in distinct if times[shorten(test)] == 1}
    return names


def folder_name(test: str) -> str:
    """Return the name of a folder or file for the test: safe, short enough, and unique.

    The digest at the end is of the whole id, so that names stay different when characters are replaced or cut off.
    """
    readable = re.sub(r"[^A-Za-z0-9_.-]+", "_", in_its_file(test))[:_READABLE_MAX].strip("_.-")
    digest = hashlib.sha256(test.encode(errors="surrogatepass")).hexdigest()[:_DIGEST_LENGTH]
    return f"{readable}-{digest}" if readable else digest


def name_of_format_1(test: str) -> str:
    """Return the name of the test in baselines of format 1. Several tests may have the same."""
    return test.rpartition("/")[2]
