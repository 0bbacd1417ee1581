"""Builds the image of each third-party program: `python -m tests.benchmarks.shutdown.program_images [NAME...]`."""

from __future__ import annotations

import functools
import json
import shlex
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from tests.benchmarks.releases import debian
from tests.benchmarks.releases import images as shared
from tests.benchmarks.releases.programs import run
from tests.benchmarks.shutdown.programs import APPLICATIONS, DATABASES, FOLDER, PROGRAMS, Program

_UNUSED_IN_DEBIAN = (
    *(f"usr/share/{name}" for name in ("doc", "man", "locale", "info", "fonts")),
    *(f"usr/bin/{name}" for name in ("amtool", "promtool", "vm*")),
    "usr/lib/*/gconv",
    "usr/include",
)
_UNUSED_IN_CONDA = (*shared._UNUSED_BY_SERVERS, "bin/etcdctl", "lib/node_modules/npm", "lib/lib*san.so*")


def build(names: Iterable[str] = PROGRAMS) -> None:
    """Build the images of the named programs, unless their inputs are unchanged."""
    bases = shared.FOLDER / "bases"
    shared.CACHE.mkdir(parents=True, exist_ok=True)
    root = shared._build(shared.BASE, bases / "base", shared.DEBIAN_PACKAGES, shared._add_debian)
    for name in names:
        program = (PROGRAMS | APPLICATIONS)[name]
        if program.database:
            _build_database(program.database, root)
        inputs = [root, *program.debian, str(program.debian_dependencies), *program.conda]
        if program.pypi:
            python = shared._build_server(
                shared.PYTHON, bases / "python", shared.PYTHON_PACKAGES, root, shared._UNUSED_BY_PYTHON
            )
            inputs += [python, _requirements(program).read_text()]
        _build_program(program, inputs)


def _build_database(name: str, root: str) -> None:
    image = DATABASES[name]
    bases = shared.FOLDER / "bases"
    if name == "Postgres":
        shared._build_server(image, bases / "postgres", shared.SERVERS[image], root)
    elif name == "MariaDB":
        shared._build_debian(image, bases / "mariadb", shared.MARIADB_PACKAGES, root, dependencies=True)
    else:
        shared._build_debian(image, FOLDER / "bases/redis", ("redis-server",), root, dependencies=True)


def _build_program(program: Program, inputs: list[str]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder)
        (source / "Dockerfile").write_text(_dockerfile(program))
        for file_name, text in program.files.items():
            (source / file_name).write_text(text)
        all_inputs = [*inputs, *_UNUSED_IN_DEBIAN, *_UNUSED_IN_CONDA]
        shared._build(program.image, source, all_inputs, functools.partial(_fill_context, program))


def _dockerfile(program: Program) -> str:
    lines = [f"FROM {shared.PYTHON if program.pypi else shared.BASE}"]
    if program.debian:
        lines.append("COPY root /")
    if program.conda:
        lines.append("COPY conda /opt/conda")
    if program.pypi:
        lines.append("COPY packages $PACKAGES")
    if program.files:
        lines.append(f"COPY {' '.join(program.files)} /app/")
    if program.scheme == "https":
        lines.append("COPY tls /app/tls")
    lines += [
        "ENV PATH=/opt/conda/bin:/usr/sbin:/bin HOME=/data",
        "WORKDIR /data",
        f"USER {program.user}",
        "RUN echo hello >index.html",
        *program.dockerfile,
        f"EXPOSE {program.port}",
    ]
    if program.healthcheck:
        probe = ["busybox", "wget", "-qO", "/dev/null", f"http://127.0.0.1:{program.port}{program.path}"]
        lines.append(f"HEALTHCHECK --interval=1s --start-period=60s CMD {json.dumps(probe)}")
    if program.entrypoint:
        lines.append(f"ENTRYPOINT {json.dumps(shlex.split(program.entrypoint))}")
    lines.append(f"CMD {json.dumps(shlex.split(program.command))}")
    return "\n".join(lines)


def _fill_context(program: Program, context: Path) -> None:
    if program.debian:
        shared._link(_debian_root(program), context / "root")
        shared._remove(context / "root", _UNUSED_IN_DEBIAN)
    if program.conda:
        shared._link(shared._environment(program.conda), context / "conda")
        shared._remove(context / "conda", _UNUSED_IN_CONDA)
    if program.pypi:
        shared._link(shared._installed(_requirements(program)), context / "packages")
    if program.scheme == "https":
        _create_certificate(context / "tls")


def _debian_root(program: Program) -> Path:
    return shared._cached(
        [*program.debian, str(program.debian_dependencies)],
        lambda folder: debian.unpack(program.debian, folder, program.debian_dependencies),
    )


def _requirements(program: Program) -> Path:
    return FOLDER / "program_requirements" / f"{program.name}.txt"


def _create_certificate(folder: Path) -> None:
    """Write a self-signed certificate and its key, both readable by a non-root user."""
    folder.mkdir()
    options = ("-x509", "-newkey", "rsa:2048", "-noenc", "-days", "3650", "-subj", "/CN=localhost")
    run("openssl", "req", *options, "-keyout", "key.pem", "-out", "certificate.pem", folder=folder)
    (folder / "key.pem").chmod(0o644)


if __name__ == "__main__":
    build(sys.argv[1:] or PROGRAMS)
