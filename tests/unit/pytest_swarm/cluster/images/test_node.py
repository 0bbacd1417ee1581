"""The recipe of the node image is the same from a checkout and from an installed wheel."""

from __future__ import annotations

import importlib.metadata
import os
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest
from requests import ReadTimeout

from pytest_swarm.cluster.images import node as image
from tests.support.wheel import unpack_wheel

NODE_EXTRA = ["aiohttp>=3.11", "pysyncobj<0.4,>=0.3.17"]


@pytest.fixture
def module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A fake location for the module `image`, with no pyproject.toml beside its package."""
    path = tmp_path / "pytest_swarm" / "cluster" / "images" / "node.py"
    monkeypatch.setattr(image, "__file__", str(path))
    return path


def test_a_checkout_is_read_from_its_project_file(module: Path) -> None:
    module.parents[2].with_name("pyproject.toml").write_text(
        '[project.optional-dependencies]\nnode = ["pysyncobj>=0.3.17,<0.4", "aiohttp>=3.11"]\n[project]\n'
    )

    assert image.node_requirements() == NODE_EXTRA


def test_an_installed_wheel_is_read_from_its_metadata(module: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    recorded = [
        "docker>=7.1",
        'aiohttp>=3.11; extra == "node"',
        'pysyncobj<0.4,>=0.3.17; extra == "node"',
        'ruff>=0.8; extra == "dev"',
    ]
    monkeypatch.setattr(importlib.metadata, "requires", {image.DISTRIBUTION: recorded}.get)

    assert image.node_requirements() == NODE_EXTRA


def test_the_node_gets_every_source_file_and_an_entrypoint_it_can_run() -> None:
    files = image._source_files()

    assert f"{image.SITE_PACKAGES}/orchestrator/__main__.py" in files
    assert "opt/generator/swarm_loadgen/launch.py" in files
    assert os.access(files[image.ENTRYPOINT], os.X_OK)


@pytest.mark.integration
def test_an_installed_wheel_gives_the_node_the_same_files(tmp_path: Path) -> None:
    site = unpack_wheel(tmp_path)
    source = "from pytest_swarm.cluster.images import node; print(node.__file__, *node._source_files())"

    printed = subprocess.check_output([sys.executable, "-c", source], cwd=site, text=True, timeout=60)

    module, *files = printed.split()
    assert Path(module).is_relative_to(site)
    assert "opt/balancer/pytest_swarm/cluster/balancer/__main__.py" in files
    assert sorted(files) == sorted(image._source_files())


def test_a_timeout_while_removing_old_images_does_not_fail_the_build(monkeypatch: pytest.MonkeyPatch) -> None:
    for step in ("build_lock", "layer_tags", "_ensure_dependencies", "_commit"):
        monkeypatch.setattr(image, step, mock.MagicMock())
    monkeypatch.setattr(image, "has_image", lambda *_: False)
    client = mock.Mock()
    client.images.list.return_value = [mock.Mock(attrs={"Created": n}, tags=[f"node:{n}"]) for n in range(20)]
    client.images.remove.side_effect = ReadTimeout
    messages: list[str] = []

    image.ensure_node_image(client, progress=messages.append)

    assert client.images.remove.call_count == 1
    assert messages[-1] == "the Docker Engine is busy, so a later build removes the old node images"
