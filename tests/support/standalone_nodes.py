"""Nodes that have not joined a swarm, and sample service images extended with additional programs."""

from __future__ import annotations

import gzip
import io
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.cluster.engines import engine_on
from pytest_swarm.cluster.lifecycle.boot import BootPlan, boot
from pytest_swarm.cluster.lifecycle.cleanup import owned_resources
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.signals import sigterm_as_interrupt
from pytest_swarm.session.session import Session

if TYPE_CHECKING:
    import docker


@contextmanager
def standalone_nodes(
    session: Session, host: docker.DockerClient, image: str, names: Sequence[str]
) -> Iterator[tuple[Node, ...]]:
    """Boot standalone nodes with these names, and remove them on exit."""
    engine = engine_on(session.options.engines[0], host, image)
    with (
        sigterm_as_interrupt(),
        owned_resources(host, session.progress) as (owner, directory),
        ExitStack() as clients,
    ):
        plan = BootPlan(host, owner, directory, image, engine, names, 1, is_bare=True)
        booted = boot(plan, session.progress)
        clients.callback(booted.close)
        session.progress.clear()
        yield booted.nodes
    session.progress.clear()


def add_programs(sample: Path, target: Path, programs: Mapping[str, bytes]) -> None:
    """Copy the image archive `sample` to `target` and add `programs`, which are keyed by path in the image."""
    archive = io.BytesIO(gzip.decompress(sample.read_bytes()))
    with tarfile.open(fileobj=archive, mode="a") as image:
        for path, text in programs.items():
            member = tarfile.TarInfo(path)
            member.size, member.mode = len(text), 0o755
            image.addfile(member, io.BytesIO(text))
    target.write_bytes(gzip.compress(archive.getvalue(), compresslevel=1))
