"""Compiles a Go stack on this machine, with Debian's packages, so that its images need only copy the binaries."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path

from tests.benchmarks.releases import debian
from tests.benchmarks.releases.programs import run

PACKAGES = (
    *("golang-1.19-go", "golang-1.19-src"),
    *(f"golang-google-{name}-dev" for name in ("grpc", "protobuf", "genproto")),
    *(f"golang-golang-x-{name}-dev" for name in ("net", "sys", "text", "crypto")),
    *(f"golang-github-{name}-dev" for name in ("golang-protobuf-1-5", "lib-pq", "gorilla-mux", "gorilla-websocket")),
    *(f"golang-go.uber-{name}-dev" for name in ("zap", "atomic", "multierr")),
    *("protoc-gen-go", "protoc-gen-go-grpc", "protobuf-compiler", "libprotoc32", "libprotobuf32"),
)
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "pytest-swarm-rollout-benchmarks/go")


def compile_if_go(folder: Path) -> None:
    """Write the programs of `cmd/` to `bin/`. The first call takes about two minutes of CPU time."""
    if not (folder / "cmd").is_dir():
        return
    usr = _toolchain() / "usr"
    with tempfile.TemporaryDirectory() as gopath:
        source = Path(gopath, "src/example.com/boxoffice")
        for name in ("cmd", "internal", "proto"):
            shutil.copytree(folder / name, source / name)
        environment = (
            *("env", f"PATH={usr}/lib/go-1.19/bin:{usr}/bin", f"LD_LIBRARY_PATH={next(usr.glob('lib/*-linux-gnu'))}"),
            *(f"GOROOT={usr}/lib/go-1.19", f"GOPATH={gopath}:{usr}/share/gocode", f"GOCACHE={CACHE}/builds"),
            *("GO111MODULE=off", "CGO_ENABLED=0"),
        )
        outputs = ("--go_out=paths=source_relative:.", "--go-grpc_out=paths=source_relative:.")
        run(*environment, "protoc", *outputs, "proto/inventory.proto", folder=source)
        run(*environment, "go", "build", "-trimpath", "-ldflags=-s -w", f"-o={folder}/bin/", "./cmd/...", folder=source)


def _toolchain() -> Path:
    root = CACHE / "debian"
    if not root.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as temporary:
            unpacked = Path(temporary, "debian")
            unpacked.mkdir()
            debian.unpack(PACKAGES, unpacked, dependencies=False)
            unpacked.rename(root)
    return root
