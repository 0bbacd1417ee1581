"""Stands in for the reader's own image in the manual's examples."""

from __future__ import annotations

import json
from pathlib import Path

BLOCK_SECONDS = "0.8"
LISTENS = ["/usr/bin/python3", "-ISBc", "import socket; socket.socket().connect(('127.0.0.1', 8080))"]


def write_build_folder(folder: Path, sample: Path) -> None:
    """Give the sample image a healthcheck, a graceful shutdown and the command /shop."""
    (folder / "files.tar.gz").write_bytes(sample.read_bytes())
    (folder / "Dockerfile").write_text(
        f"FROM scratch\nADD files.tar.gz /\nADD shop /\nENV BLOCK_SECONDS={BLOCK_SECONDS} GRACEFUL=1\n"
        'CMD ["/shop"]\n'
        f"HEALTHCHECK --interval=1s --start-period=60s CMD {json.dumps(LISTENS)}\n"
    )
    shop = folder / "shop"
    shop.write_text('#!/bin/sh\nexec /docker-swarm-test "$@"\n')
    shop.chmod(0o755)
