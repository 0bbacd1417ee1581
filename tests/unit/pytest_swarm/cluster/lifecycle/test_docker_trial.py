"""A user's Docker that is too old for the orchestrator is refused before a node boots."""

from __future__ import annotations

import pytest

from pytest_swarm.cluster.images.own_docker import UnusableDocker
from pytest_swarm.cluster.lifecycle.docker_trial import require_version


@pytest.mark.parametrize(
    ("accepted", "refused", "engines"),
    [
        ("20.10.24+dfsg1", "19.03.15", ["docker"]),
        ("26.0.0", "25.0.6", ["orchestrator"]),
        ("", "20.10.24+dfsg1", ["orchestrator", "docker"]),
    ],
)
def test_the_oldest_version_depends_on_the_orchestrator(accepted: str, refused: str, engines: list[str]) -> None:
    trial = "the nodes run Docker {}, containerd 1.6.20 and runc 1.1.5 from bin"
    require_version(trial.format(accepted), engines, "bin")

    with pytest.raises(UnusableDocker, match=r"too old; swarmd needs Docker 26 or newer, and .* 20\.10"):
        require_version(trial.format(refused), engines, "bin")
