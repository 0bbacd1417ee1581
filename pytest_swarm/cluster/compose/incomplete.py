"""Reads Compose files that lack variables or env files, to find all of those: Compose stops at the first."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path

from pytest_swarm.cluster.compose.compose_files import Merged, outline
from pytest_swarm.cluster.compose.env_errors import missing_env_file
from pytest_swarm.cluster.compose.translation import BadStack, note

PLACEHOLDER = "64999"
"""Stands for each missing variable. It is valid as a name, a tag, a number and a port."""
_REQUIRED = re.compile(r"(?:required variable|comes from the variable) (\w+)")
_MAX_READS = 30


def read_incomplete(files: Sequence[Path], progress: Callable[[str], None]) -> tuple[list[str], Merged | None]:
    """Return what the files lack, and their outline unless something else is wrong with them too."""
    variables: dict[str, str] = {}
    merged = None
    for _ in range(_MAX_READS):
        try:
            merged = outline(files, progress, variables)
            break
        except BadStack as error:
            if not (names := set(_REQUIRED.findall(str(error))) - variables.keys()):
                break
            variables |= dict.fromkeys(names, PLACEHOLDER)
    dotenv = files[0].parent / ".env"
    remedy = (
        "export them, or add them to .env" if dotenv.exists() else f"unless you export them, {missing_env_file(dotenv)}"
    )
    lacking = [f"{text}; {remedy}" for text in note("required variables are not set: {}", sorted(variables))]
    for body in merged.model["services"].values() if merged else ():
        for entry in body.get("env_file") or ():
            file = {"path": entry} if isinstance(entry, str) else entry
            if file.get("required", True) and not os.path.exists(file["path"]):
                lacking.append(missing_env_file(Path(file["path"])))
    return lacking, merged
