"""The cases: each combines the shared stack, a library's folder, and a section of its library.yml."""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from pytest_swarm.analysis.audits.release.skew import CODES, SkewCause
from tests.benchmarks.pull_requests import images
from tests.benchmarks.pull_requests.cases import GIT, commit_all
from tests.benchmarks.releases.programs import ProgramError, run, say

FOLDER = Path(__file__).parent
KINDS = CORRECT, OLD_WORKER, LOST_AT_STOP, NO_JOB = "correct", "old-worker", "lost-at-stop", "no-job"
SHARED_PACKAGES = ("gunicorn==23.*", "redis", "async-timeout")


@dataclass(frozen=True)
class Case:
    library: str
    kind: str

    @property
    def name(self) -> str:
        return f"{self.library}/{self.kind}"

    @property
    def source(self) -> Path:
        return FOLDER / "libraries" / self.library

    @property
    def settings(self) -> dict[str, Any]:
        return yaml.safe_load((self.source / "library.yml").read_text())

    @property
    def is_correct(self) -> bool:
        return self.kind == CORRECT or self.kind not in KINDS

    @property
    def fault(self) -> dict[str, Any]:
        return {} if self.is_correct else self.settings[self.kind]

    @property
    def code(self) -> str:
        """The code of the problem that the plugin must report, if any."""
        return CODES[SkewCause.SERVICES] if self.kind == OLD_WORKER else self.fault.get("code", "")


def select(names: Sequence[str] = ()) -> list[Case]:
    """Return the cases whose names start with one of `names`."""
    known = []
    for file in sorted(FOLDER.glob("libraries/*/library.yml")):
        settings = yaml.safe_load(file.read_text())
        kinds = [kind for kind in KINDS if kind == CORRECT or kind in settings]
        known += [Case(file.parent.name, kind) for kind in (*kinds, *settings.get("ordinary", ()))]
    selected = []
    for name in names or [""]:
        if not (found := [case for case in known if case.name.startswith(name)]):
            raise LookupError(f"no case starts with {name}")
        selected += found
    return list(dict.fromkeys(selected))


def create_repository(case: Case, folder: Path) -> None:
    """Commit the old version to `main`, and the new one to a branch, which stays checked out."""
    app, ignore = folder / "app", shutil.ignore_patterns("library.yml", "__pycache__")
    shutil.copytree(FOLDER / "stack", folder, ignore=ignore)
    shutil.copytree(case.source, app, ignore=ignore, dirs_exist_ok=True)
    (app / "Dockerfile").write_text(
        "FROM {image}\nENV JOB_SECONDS={job_seconds}\nCOPY . /app\n".format(**case.settings)
    )
    _write_compose(case, folder)
    if case.kind == LOST_AT_STOP:
        _write_compose(case, folder, case.fault.get("worker"))
        _edit_tasks(app, case.fault.get("edits", {}))
    run(*GIT, "init", "--initial-branch=main", folder=folder)
    commit_all(folder, "Add the stack")
    run(*GIT, "checkout", "-b", "change", folder=folder)
    if case.kind == OLD_WORKER:
        _edit_tasks(app, case.fault["edits"])
    elif case.kind not in KINDS:
        _edit_tasks(app, case.settings["ordinary"][case.kind])
    else:
        (app / "home.txt").write_text("Welcome back\n")
    if case.kind == NO_JOB:
        _write_compose(case, folder, case.fault["worker"])
    commit_all(folder, "Change the application")


def _write_compose(case: Case, folder: Path, worker: Mapping[str, Any] | None = None) -> None:
    compose = yaml.safe_load((FOLDER / "stack/compose.yml").read_text())
    services = compose["services"]
    for name, keys in case.settings["services"].items():
        if keys is None:
            del services[name]
        else:
            services.setdefault(name, {}).update(keys)
    services["worker"].update(worker or {})
    for service in services.values():
        if "build" in service:
            service["image"] = f"jobs-{case.library}"
    (folder / "compose.yml").write_text(yaml.safe_dump(compose, sort_keys=False))


def _edit_tasks(app: Path, edits: Mapping[str, str]) -> None:
    (file,) = app.glob("tasks.*")
    text = file.read_text()
    for old, new in edits.items():
        if text.count(old) != 1:
            raise ProgramError(f"{file.name} must contain {old!r} exactly once")
        text = text.replace(old, new)
    file.write_text(text)


def build_missing_images(case: Case, repository: Path) -> None:
    for name, image in images.missing(repository).items():
        say(f"Building {image}")
        images.build(name, image)
    if not images.exists(image := case.settings["image"]):
        say(f"Building {image}")
        images.build("python", image, [*SHARED_PACKAGES, *case.settings["packages"]])
