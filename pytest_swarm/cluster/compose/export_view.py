"""Lets Docker Compose read an export's files where `${PWD}` or COMPOSE_ENV_FILES name those of the working tree."""

from __future__ import annotations

import json
import os
from pathlib import Path

from msgspec import Struct

# A view travels as one more Compose file, with this one key.
VIEW_FILE = "swarm-rollout-view.json"
VIEW_KEY = "x-swarm-rollout-view"


class ExportView(Struct, frozen=True):
    """`link` leads to the export's parent. It is replaced in Compose's output, so that `${PWD}` is no change."""

    working_tree: str
    link: str

    def path_of(self, path: str) -> str:
        """Return the export's counterpart of a path, if it has one."""
        real = Path(os.path.realpath(path))
        top = Path(self.working_tree)
        if real.is_relative_to(top) and (own := Path(self.link, real.relative_to(top.parent))).exists():
            return str(own)
        return path

    def environment(self) -> dict[str, str]:
        variables = dict(os.environ)
        if folder := variables.get("PWD"):
            variables["PWD"] = self.path_of(folder)
        if files := variables.get("COMPOSE_ENV_FILES"):
            variables["COMPOSE_ENV_FILES"] = ",".join(map(self.path_of, files.split(",")))
        return variables

    def without_link(self, output: bytes) -> bytes:
        parent = os.path.join(os.path.dirname(self.working_tree), "")
        return output.replace(os.fsencode(f"{self.link}/"), json.dumps(parent)[1:-1].encode())
