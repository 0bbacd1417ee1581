"""Extends pytest and Playwright Test through the environment, which reaches them behind make, uv or a script.

The hooks share one folder. They read the tests to select from `only.json`, and write one line of JSON for each test.
A runner that cannot see the folder runs as usual: pytest finds its hook as an entry point, where `-p` would fail.
"""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePath

from pytest_swarm.checks.release.stages.runner import pytest_hook
from pytest_swarm.checks.release.stages.runner.junit_results import Case

_MODULE = "swarm_rollout_hook"
_REPORTER = "playwright_hook.cjs"


def install(folder: Path, only: Sequence[Case] | None) -> None:
    metadata = folder / f"{_MODULE}-1.dist-info"
    metadata.mkdir(parents=True)
    (metadata / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {_MODULE}\nVersion: 1\n")
    (metadata / "entry_points.txt").write_text(f"[pytest11]\n{_MODULE} = {_MODULE}\n")
    shutil.copyfile(pytest_hook.__file__, folder / f"{_MODULE}.py")
    shutil.copyfile(Path(__file__).with_name(_REPORTER), folder / _REPORTER)
    selectors = None
    if only is not None and all(case.selectors for case in only):
        selectors = [selector for case in only for selector in case.selectors]
    (folder / "only.json").write_text(json.dumps(selectors))


def variables(folder: PurePath, base_url: str, inherited: Mapping[str, str]) -> dict[str, str]:
    return {
        pytest_hook.FOLDER: str(folder),
        pytest_hook.BASE_URL: base_url or "http://127.0.0.1:0",  # nothing can listen there
        "PYTHONPATH": os.pathsep.join(filter(None, [inherited.get("PYTHONPATH"), str(folder)])),
        "PYTEST_CURRENT_TEST": "",  # the hook ignores a pytest that one of the team's tests starts
        "PW_TEST_REPORTER": inherited.get("PW_TEST_REPORTER") or str(folder / _REPORTER),
    }


def records(folder: Path) -> list[bytes]:
    files = sorted(folder.glob("*.jsonl"), key=lambda path: path.stat().st_mtime)
    return [line for file in files for line in file.read_bytes().splitlines()]
