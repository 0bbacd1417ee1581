"""Reads the values to mask from env files."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from pytest_swarm.runtime.secret_values import values_in_dotenv

ENV_FILE_NAME = re.compile(r"\.env(?!.*\.(?:example|sample|template|dist)$)(?:\..+)?|(?!example|sample).+\.env")
_MAX_BYTES = 1_000_000


def values_in_env_files(paths: Iterable[Path]) -> Iterator[str]:
    """Yield the values of those paths that are named like an env file."""
    for path in paths:
        yield from values_of(path) if ENV_FILE_NAME.fullmatch(path.name) else ()


def values_of(file: Path) -> Iterator[str]:
    with contextlib.suppress(OSError):  # then no container gets a copy either
        if file.is_file() and file.stat().st_size <= _MAX_BYTES:
            yield from values_in_dotenv(file.read_text(encoding="utf-8-sig", errors="replace"))
