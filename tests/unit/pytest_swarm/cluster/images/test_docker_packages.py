"""Each Docker version has its own node image, and one that Debian no longer has is reported in one line."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.cluster.images.docker_packages import SUITES, download_docker
from pytest_swarm.cluster.images.node import layer_tags
from pytest_swarm.cluster.images.packages import DownloadError
from pytest_swarm.options import DEFAULT_DOCKER, DOCKER_VERSIONS

APT = """#!/bin/sh
case "$*" in *" download "*) echo "E: Version '28.*' for 'docker.io' was not found" >&2; exit 100 ;; esac
"""


def test_every_version_has_a_source() -> None:
    assert (DEFAULT_DOCKER, *SUITES) == DOCKER_VERSIONS


def test_versions_share_no_tag() -> None:
    host: Any = SimpleNamespace(version=lambda: {"Arch": "amd64"})

    tags = [tag for version in DOCKER_VERSIONS for tag in layer_tags(host, version)]

    assert len(set(tags)) == len(tags)


@pytest.mark.integration
def test_a_version_that_debian_has_replaced_names_the_others(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "apt-get").write_text(APT)
    (tmp_path / "apt-get").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    with pytest.raises(DownloadError) as error:
        download_docker("28", tmp_path)

    assert str(error.value) == (
        "Docker 28 cannot be downloaded from Debian forky (E: Version '28.*' for 'docker.io' was not found): "
        "choose version 26"
    )
