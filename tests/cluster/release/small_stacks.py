"""Deploys a stack that a test describes as a dictionary."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.stack.stack import Stack
from tests.cluster.conftest import COMMAND, IMAGE

OLD = f"{IMAGE}:1"
WEB = {
    "image": OLD,
    "command": COMMAND,
    "ports": ["8080:8080"],
    "environment": {"BLOCK_SECONDS": "0.05", "GRACEFUL": "1"},
    "deploy": {"update_config": {"monitor": "500ms"}},
}


def deploy_services(swarm: Cluster, folder: Path, services: dict[str, Any], **sections: Any) -> Stack:
    file = folder / "compose.yml"
    file.write_text(json.dumps({"services": services, **sections}).replace("$", "$$"))
    return swarm.deploy_stack(file, name="shop")
