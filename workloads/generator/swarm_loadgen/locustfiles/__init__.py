"""The files that Locust loads with `-f`. Locust offers no way to pass them objects, so `launch` sets these."""

from __future__ import annotations

from typing import TYPE_CHECKING

from swarm_loadgen.config import Config

if TYPE_CHECKING:
    from swarm_loadgen.role import Role

CONFIG: Config
"""A remote worker receives it only after Locust has loaded the files."""
ROLE: Role
USER_FILE: str
