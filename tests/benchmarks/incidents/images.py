"""Builds one image for each version, which holds all applications, and writes each case's stack."""

from __future__ import annotations

import functools
import shutil
from pathlib import Path

import yaml

from tests.benchmarks.incidents.cases import CASES, FOLDER, NEW_IMAGES, OLD_IMAGE, Case
from tests.benchmarks.releases import images as shared

POSTGRES = "releases-postgres:18"


def build() -> None:
    """Build the images whose inputs have changed."""
    shared.CACHE.mkdir(parents=True, exist_ok=True)
    bases, requirements = shared.FOLDER / "bases", FOLDER / "requirements.txt"
    base = shared._build(shared.BASE, bases / "base", shared.DEBIAN_PACKAGES, shared._add_debian)
    shared._build_server(POSTGRES, bases / "postgres", shared.SERVERS[POSTGRES], base)
    python = shared._build_server(
        shared.PYTHON, bases / "python", shared.PYTHON_PACKAGES, base, shared._UNUSED_BY_PYTHON
    )
    packages = shared._build(
        "incidents-packages:1",
        bases / "packages",
        [python, requirements.read_text()],
        lambda context: shared._link(shared._installed(requirements), context / "packages"),
    )
    applications = {f"{name}.py": (case.folder / "app.py").read_text() for name, case in CASES.items()}
    for version, image in enumerate((OLD_IMAGE, *NEW_IMAGES.values()), 1):
        files = applications | {"version.py": f"VERSION = {version}\n"}
        shared._build(image, FOLDER / "image", [packages, *files, *files.values()], functools.partial(_write, files))


def write_stack(case: Case) -> Path:
    """Return a compose file that runs the old version. The case's tests lie beside it, outside this project."""
    folder = shared.CACHE / "incidents" / case.name
    folder.mkdir(parents=True, exist_ok=True)
    stack = yaml.safe_load((FOLDER / "compose.yml").read_text().replace("${CASE}", case.name))
    if not case.worker:
        del stack["services"]["worker"]
    (folder / "compose.yml").write_text(yaml.safe_dump(stack, sort_keys=False))
    shutil.copy(case.folder / "end_to_end.py", folder)
    return folder / "compose.yml"


def _write(files: dict[str, str], context: Path) -> None:
    for name, text in files.items():
        (context / name).write_text(text)
