"""The stored results: one file for each pair, so that the page can be made from several partial runs."""

from __future__ import annotations

import contextlib
import fcntl
from collections.abc import Iterator
from pathlib import Path

import msgspec

from tests.benchmarks.releases.pairs import FOLDER

MEASURED = FOLDER / "measured"


class Break(msgspec.Struct, frozen=True, omit_defaults=True):
    """A failure that the ground truth or a replay saw."""

    what: str
    """A request such as `POST /o/token/`, or `start`, or the name of a service that exits."""
    where: str
    status: int = 0
    exception: str = ""


class Check(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What one run of `swarm-rollout check` reported."""

    engine: str
    recorded: bool
    date: str
    machine: str
    seconds: float
    status: str
    """The status in summary.json, or `error` if there is none."""
    verdict: str
    output: str = ""
    """What the terminal showed, if the check did not pass."""
    lost: int = 0
    routes: int = 0
    replay_seconds: float = 0
    recording_seconds: float = 0
    failures: tuple[Break, ...] = ()
    schema_warnings: int = 0
    failed_services: int = 0
    causes: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()
    """The causes that the version combinations showed."""


class Measured(msgspec.Struct):
    truth: list[Break] | None = None
    """Empty for a safe release, and None until the truth script has run."""
    checks: list[Check] = []


def read(pair: str, folder: Path = MEASURED) -> Measured:
    file = folder / f"{pair}.json"
    return msgspec.json.decode(file.read_bytes() or b"{}", type=Measured) if file.exists() else Measured()


@contextlib.contextmanager
def changing(pair: str, folder: Path = MEASURED) -> Iterator[Measured]:
    """Yield a pair's results and store them afterwards. Concurrent runs take turns."""
    folder.mkdir(exist_ok=True)
    file = folder / f"{pair}.json"
    with file.open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        measured = read(pair, folder)
        yield measured
        file.write_bytes(msgspec.json.format(msgspec.json.encode(measured), indent=1) + b"\n")
