"""A kernel has IPVS if its module is loaded or built in, or can be loaded."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_swarm.cluster import engines
from pytest_swarm.cluster.engines import engine_named

LOADS = "#!/bin/sh\n[ $1 = --dry-run ] || touch {table}\n"
REFUSES = "#!/bin/sh\n[ $1 = --dry-run ]\n"
LACKS = "#!/bin/sh\nexit 1\n"


@pytest.fixture(autouse=True)
def fresh() -> Iterator[None]:
    """Clear the cached detection before the test, and the faked result after it."""
    _forget()
    yield
    _forget()


def _forget() -> None:
    engines.has_ipvs.cache_clear()
    engines.can_load_ipvs.cache_clear()


@pytest.mark.parametrize(
    ("modprobe", "is_there", "mode", "note"),
    [
        ("", True, "ingress", None),
        (LOADS, False, "ingress", None),
        (REFUSES, False, "host", "IPVS is not loaded (sudo modprobe ip_vs), so Docker's"),
        (LACKS, False, "host", "this kernel has no IPVS, so Docker's"),
        ("", False, "host", "this kernel has no IPVS, so Docker's"),
    ],
    ids=["loaded", "loadable", "loadable by root", "not there", "no modprobe"],
)
def test_the_mesh_is_used_where_the_kernel_has_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, modprobe: str, is_there: bool, mode: str, note: str | None
) -> None:
    table = tmp_path / "ip_vs"
    if is_there:
        table.touch()
    if modprobe:
        command = tmp_path / "modprobe"
        command.write_text(modprobe.format(table=table))
        command.chmod(0o755)
    monkeypatch.setattr(engines, "IPVS_TABLE", table)
    monkeypatch.setenv("PATH", f"{tmp_path}:/bin:/usr/bin" if modprobe else str(tmp_path))

    engine = engine_named("docker")

    assert engine.publish_mode() == mode
    assert (engine.header_note() or "").startswith(note or "")
    assert (engine.header_note() is None) == (note is None)
