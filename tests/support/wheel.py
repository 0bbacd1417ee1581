"""The package as a user installs it, whose layout differs from the checkout's."""

from __future__ import annotations

import zipfile
from pathlib import Path

from hatchling.builders.wheel import WheelBuilder

from tests.support.earlier_code import CHECKOUT


def unpack_wheel(folder: Path) -> Path:
    """Build the wheel in the folder, and return the folder with its files."""
    (wheel,) = WheelBuilder(str(CHECKOUT)).build(directory=str(folder), versions=["standard"])
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(folder / "site")
    return folder / "site"
