"""Unpacks Debian's packages into a folder, from this machine's mirrors. The machine's own apt state is not changed."""

from __future__ import annotations

import atexit
import functools
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.benchmarks.releases.programs import ProgramError, run

SUITES = ("bookworm", "trixie")
"""A package comes from the first, unless its version is given."""


def unpack(packages: Sequence[str], root: Path, dependencies: bool) -> None:
    """Unpack packages, named as for apt-get, without running their scripts."""
    download = ("install", "--download-only", "--no-install-recommends") if dependencies else ("download",)
    with tempfile.TemporaryDirectory() as name:
        downloads = Path(name)
        (downloads / "partial").mkdir()
        run(*_apt(), f"--option=Dir::Cache::archives={downloads}", *download, *packages, folder=downloads)
        extract(downloads, root)


@functools.cache
def _apt() -> tuple[str, ...]:
    """Return an apt-get command with package lists of its own, which last until this process exits."""
    state = Path(tempfile.mkdtemp())
    atexit.register(shutil.rmtree, state)
    (state / "lists/partial").mkdir(parents=True)
    (state / "sources.list").write_text(_sources())
    settings = {
        "Dir::State::lists": state / "lists",
        "Dir::State::status": "/dev/null",
        "Dir::Cache": state,
        "Dir::Etc::sourcelist": state / "sources.list",
        "Dir::Etc::sourceparts": "-",
        "APT::Default-Release": f"/^{SUITES[0]}/",
    }
    apt = ("apt-get", "-qq", *(f"--option={key}={value}" for key, value in settings.items()))
    run(*apt, "update", "--error-on=any")
    return apt


def extract(downloads: Path, root: Path) -> None:
    """Extract the packages in `downloads` to a new file system with a merged /usr."""
    for name in ("bin", "lib", "lib64"):
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    for package in downloads.glob("*.deb"):
        run("sh", "-c", 'dpkg-deb --fsys-tarfile "$0" | tar -x --keep-directory-symlink', package, folder=root)


def _sources() -> str:
    main, security = _mirror("Debian"), _mirror("Debian-Security")
    return "".join(f"deb {main} {suite} main\ndeb {security} {suite}-security main\n" for suite in SUITES)


def _mirror(label: str) -> str:
    if mirrors := run("apt-get", "indextargets", "--format=$(REPO_URI)", f"Label: {label}").split():
        return mirrors[0]
    raise ProgramError(f"apt knows no mirror with the label {label}: use Debian, and run apt-get update")
