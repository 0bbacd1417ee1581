"""Builds the images from Debian, conda-forge and PyPI, without a registry. Needs apt-get and micromamba.

An image is rebuilt only if its inputs have changed. The releases of an application share all layers but the last ones,
so that a cluster loads less.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from tests.benchmarks.releases import debian
from tests.benchmarks.releases.pairs import FOLDER, Application, Pair
from tests.benchmarks.releases.programs import run

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "swarm-rollout-releases"
LABEL = "org.pytest-swarm-rollout.releases"
BASE = "releases-base:1"
PYTHON = "releases-python:3.11"
PHP = "releases-php:8.2"
MARIADB = "releases-mariadb:10.11"
DEBIAN_PACKAGES = ("libc6", "libgcc-s1", "libstdc++6", "zlib1g", "busybox")
PYTHON_PACKAGES = ("python=3.11.17", "pip")
PHP_PACKAGES = (
    *("apache2-bin", "libapache2-mod-php8.2"),
    *(f"php8.2-{name}" for name in ("cli", "apcu", "gmp", "intl", "mbstring", "mysql", "xml")),
)
MARIADB_PACKAGES = ("mariadb-server-core", "mariadb-client-core")
SERVERS = {"releases-postgres:18": ("postgresql=18.6",), "releases-nginx:1.30": ("nginx=1.30.0",)}
_UNUSED_BY_SERVERS = (
    *("include", "conda-meta", "man", "lib/*.a", "lib/terminfo", "lib/*tcl*", "lib/*tk*", "lib/perl5", "bin/perl*"),
    *(f"share/{name}" for name in ("man", "doc", "terminfo", "info", "locale", "icu")),
)
_UNUSED_BY_PYTHON = (
    *("lib/libpython*", "lib/libicu*"),
    *(f"lib/python3.11/{name}" for name in ("test", "idlelib", "tkinter", "ensurepip", "config-*", "site-packages/*")),
)
_UNUSED_IN_PACKAGES = (
    "bin",
    "*/**/tests",
    "wagtail/test",
    "django/contrib/gis",
    "**/locale/[!e]*/LC_MESSAGES",
    "**/*.map",
)
_UNUSED_IN_DEBIAN = (
    *(f"usr/share/{name}" for name in ("doc", "man", "locale", "perl*")),
    *(f"usr/lib/*/{name}" for name in ("gconv", "perl*", "libperl*")),
    *(f"usr/bin/{name}" for name in ("perl*", "innochecksum", "resolveip", "mariadb-check", "mariadb-upgrade")),
    *("var/lib/mediawiki/extensions/*", "usr/share/mediawiki/extensions-core", "usr/share/mediawiki/vendor/endroid"),
    *(f"usr/share/mediawiki/**/i18n/**/{language}.json" for language in ("[!e]*", "e[!n]*")),
)


def prepare(pair: Pair) -> Path:
    """Build a pair's images, and return a compose file that runs the old release. The new one is `pair.new_image`."""
    application = pair.application
    compose = (application.folder / "compose.yml").read_text().replace("${TAG}", pair.old)
    folder = CACHE / "stacks" / pair.name
    folder.mkdir(parents=True, exist_ok=True)
    base = _build(BASE, FOLDER / "bases/base", DEBIAN_PACKAGES, _add_debian)
    for image in filter(compose.__contains__, SERVERS):
        _build_server(image, FOLDER / "bases" / image.partition(":")[0].partition("-")[2], SERVERS[image], base)
    if MARIADB in compose:
        _build_debian(MARIADB, FOLDER / "bases/mariadb", MARIADB_PACKAGES, base, dependencies=True)
    for version in (pair.old, pair.new):
        _build_release(application, version, base)
    for file in (*application.folder.glob("*.conf"), *application.folder.glob("end_to_end.py")):
        shutil.copy(file, folder)
    (folder / "compose.yml").write_text(compose)
    return folder / "compose.yml"


def _build_release(application: Application, version: str, base: str) -> None:
    image, source = application.image(version), application.folder / "image"
    if application.conda_packages:
        _build_server(image, source, [name.format(version=version) for name in application.conda_packages], base)
        return
    if application.debian_packages:
        php = _build_debian(PHP, FOLDER / "bases/php", PHP_PACKAGES, base, dependencies=True)
        packages = [name.format(version=version) for name in application.debian_packages]
        _build_debian(image, source, packages, php, dependencies=False)
        return
    python = _build_server(PYTHON, FOLDER / "bases/python", PYTHON_PACKAGES, base, _UNUSED_BY_PYTHON)
    common = _build_packages(application, "common", FOLDER / "bases/packages", python)
    _build_packages(application, version, source, common)


def _build_packages(application: Application, tag: str, source: Path, base: str) -> str:
    requirements = application.folder / f"requirements/{tag}.txt"
    inputs = [base, requirements.read_text()]
    return _build(
        application.image(tag), source, inputs, lambda context: _link(_installed(requirements), context / "packages")
    )


def _build_server(image: str, source: Path, packages: Sequence[str], base: str, unused: Sequence[str] = ()) -> str:
    def add_environment(context: Path) -> None:
        _link(_environment(packages), context / "conda")
        _remove(context / "conda", (*_UNUSED_BY_SERVERS, *unused))

    return _build(image, source, [base, *packages], add_environment)


def _build_debian(image: str, source: Path, packages: Sequence[str], base: str, dependencies: bool) -> str:
    def add_packages(context: Path) -> None:
        _link(_cached(packages, lambda folder: debian.unpack(packages, folder, dependencies)), context / "root")
        _remove(context / "root", _UNUSED_IN_DEBIAN)

    return _build(image, source, [base, *packages, *_UNUSED_IN_DEBIAN], add_packages)


def _build(image: str, source: Path, inputs: Sequence[str], fill: Callable[[Path], None]) -> str:
    """Build the Dockerfile in `source` with what `fill` adds, unless the image is current. Return its fingerprint."""
    fingerprint = _fingerprint([*inputs, *(file.read_text() for file in sorted(source.iterdir()) if file.is_file())])
    with (CACHE / f"{image}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not run("docker", "images", "--quiet", f"--filter=label={LABEL}={fingerprint}", image).strip():
            with tempfile.TemporaryDirectory(dir=CACHE) as context:
                shutil.copytree(source, context, dirs_exist_ok=True)
                fill(Path(context))
                run("docker", "build", "--network=none", f"--label={LABEL}={fingerprint}", f"--tag={image}", context)
    return fingerprint


def _add_debian(context: Path) -> None:
    run("apt-get", "download", *DEBIAN_PACKAGES, folder=context)
    debian.extract(context, context / "root")
    _remove(context / "root", ("usr/share", "usr/lib/*/gconv"))


def _environment(packages: Sequence[str]) -> Path:
    """Return a conda environment whose programs expect to be in /opt/conda."""
    options = ("--quiet", "--yes", "--override-channels", "--channel=conda-forge", "--relocate-prefix=/opt/conda")
    return _cached(packages, lambda folder: run("micromamba", "create", *options, "--prefix", folder, *packages))


def _installed(requirements: Path) -> Path:
    """Return a folder with exactly these Python packages, compiled so that a container starts quickly."""

    def install(folder: Path) -> None:
        python = _environment(PYTHON_PACKAGES) / "bin/python"
        run(python, "-m", "pip", "install", "--no-deps", "--no-compile", "--target", folder, "-r", requirements)
        _remove(folder, _UNUSED_IN_PACKAGES)
        # Image layers round modification times, which would invalidate ordinary bytecode.
        options = ("-qq", "--invalidation-mode=unchecked-hash", "-x", "_template/")
        run(python, "-m", "compileall", *options, folder)

    return _cached([requirements.read_text(), *_UNUSED_IN_PACKAGES], install)


def _cached(inputs: Sequence[str], create: Callable[[Path], object]) -> Path:
    folder = CACHE / "packages" / _fingerprint(inputs)
    complete = folder.with_suffix(".complete")
    if not complete.exists():
        shutil.rmtree(folder, ignore_errors=True)
        create(folder)
        complete.touch()
    return folder


def _link(source: Path, target: Path) -> None:
    run("cp", "--archive", "--link", source, target)


def _remove(folder: Path, patterns: Iterable[str]) -> None:
    for pattern in patterns:
        if paths := list(folder.glob(pattern)):
            run("rm", "-rf", *paths)


def _fingerprint(inputs: Iterable[str]) -> str:
    return hashlib.sha256("\0".join(inputs).encode()).hexdigest()[:16]
