"""The packages that containers install are locked, and a failed download is reported in one line."""

from __future__ import annotations

import importlib.util
import subprocess
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from pytest_swarm.cluster.images import packages as container_packages
from pytest_swarm.cluster.images.packages import LOCKED_VERSIONS, DownloadError, download

PROJECT = tomllib.loads((Path(__file__).parents[5] / "pyproject.toml").read_text(encoding="utf-8"))["project"]


def locked() -> dict[str, list[str]]:
    """Name -> the versions that are locked, one for each Python or platform that needs its own."""
    versions: dict[str, list[str]] = {}
    for line in LOCKED_VERSIONS.read_text(encoding="utf-8").splitlines():
        if not line.startswith("#"):
            requirement = Requirement(line)
            (pin,) = requirement.specifier
            assert pin.operator == "==", line
            versions.setdefault(requirement.name.lower(), []).append(pin.version)
    return versions


@pytest.mark.parametrize("group", ["", *PROJECT["optional-dependencies"]])
def test_every_dependency_is_locked_to_versions_it_allows(group: str) -> None:
    declared = [Requirement(line) for line in PROJECT["optional-dependencies"].get(group, PROJECT["dependencies"])]
    versions = locked()

    wrong = [
        f"{requirement}: {versions.get(requirement.name.lower())}"
        for requirement in declared
        if requirement.name != PROJECT["name"]
        and not all(map(requirement.specifier.contains, versions.get(requirement.name.lower(), ["0"])))
    ]

    assert wrong == [], "run `make lock`"


def test_a_failed_download_quotes_pip_in_one_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    completed = subprocess.CompletedProcess([], 1, b"", b"WARNING: first\nERROR: no matching distribution\n")
    monkeypatch.setattr(container_packages.subprocess, "run", lambda *args, **kwargs: completed)

    with pytest.raises(DownloadError, match=r"^pip could not fetch the packages: ERROR: no matching distribution$"):
        download(["aiohttp"], "amd64", tmp_path)


@pytest.mark.soak
def test_an_environment_without_pip_gets_it_for_the_download(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """uv's environments have no pip. Nothing is downloaded here: pip stops at the missing file."""
    monkeypatch.setattr(importlib.util, "find_spec", lambda name: None)

    with pytest.raises(DownloadError, match=r"^pip could not fetch the packages: ERROR: "):
        download(["aiohttp @ file:///nowhere/aiohttp-1-py3-none-any.whl"], "amd64", tmp_path)


def test_without_any_pip_the_message_says_what_to_install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(importlib.util, "find_spec", lambda name: None)
    refusal = subprocess.CompletedProcess([], 1, b"ensurepip is not available", b"")
    monkeypatch.setattr(container_packages.subprocess, "run", lambda *args, **kwargs: refusal)

    with pytest.raises(DownloadError, match="has neither pip nor ensurepip: install pip into its environment"):
        download(["aiohttp"], "amd64", tmp_path)


@pytest.mark.integration
def test_pip_gets_its_constraints_without_a_space(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(container_packages, "LOCKED_VERSIONS", Path("/Application Support/locked.txt"))

    with pytest.raises(DownloadError, match="file:///Application%20Support/locked"):
        container_packages._run(["sh", "-c", 'echo "$PIP_CONSTRAINT" >&2; false'])
