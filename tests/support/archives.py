"""Extracts the tar archives that the tests themselves have made."""

from __future__ import annotations

import io
import tarfile
from pathlib import Path


def extract(data: bytes, folder: Path) -> None:
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        # Debian 12's Python has no argument `filter`, and later versions warn without a filter.
        archive.extraction_filter = lambda member, _: member
        archive.extractall(folder)
