"""Reads the files that a load's keywords name, because parsing the keywords is pure."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pytest_swarm.analysis.load_settings.settings import BadLoad
from pytest_swarm.analysis.load_settings.validation import MAX_CERTIFICATE_BYTES


def with_files_read(keywords: Mapping[str, Any]) -> dict[str, Any]:
    """Return the keywords with the text of a `cacert` that is a path. Raises BadLoad."""
    cacert = keywords.get("cacert")
    if not isinstance(cacert, os.PathLike):
        return dict(keywords)
    try:
        with Path(cacert).expanduser().open("rb") as file:
            content = file.read(MAX_CERTIFICATE_BYTES + 1)
    except OSError as error:
        raise BadLoad(f"cacert {cacert} cannot be read: {error.strerror}") from None
    return {**keywords, "cacert": content.decode(errors="replace")}
