"""The incidents, each with the causes that a check should name. See tests/benchmarks/incidents/README.md."""

from __future__ import annotations

import sys
from dataclasses import dataclass
from pathlib import Path

FOLDER = Path(__file__).parent
END_TO_END = (
    sys.executable,
    "-m",
    "pytest",
    "-q",
    "--disable-plugin-autoload",
    "-p",
    "no:cacheprovider",
    "end_to_end.py",
)
OLD_IMAGE = "incidents:1"
NEW_IMAGES = {"faulty": "incidents:2", "fixed": "incidents:3"}


@dataclass(frozen=True)
class Case:
    name: str
    causes: tuple[str, ...]
    source: str = ""
    worker: bool = False
    blind: bool = True
    """The check was written without knowledge of this case."""

    @property
    def folder(self) -> Path:
        return FOLDER / "applications" / self.name


CASES = {
    case.name: case
    for case in (
        Case("conflict-target", ("migration",), "https://github.com/lobu-ai/lobu/pull/2846"),
        Case("schema-revision", ("restart",), "https://github.com/curie-eng/curie/issues/2296"),
        Case("renamed-task", ("services",), "https://github.com/openedx/openedx-platform/pull/25566", worker=True),
        Case("new-queue", ("services",), "https://github.com/geolens-io/geolens/pull/1908", worker=True),
        Case("unknown-field", ("new-data",), "https://github.com/juspay/hyperswitch/pull/12429"),
        Case("csrf-encoding", ("new-data",), "https://github.com/rails/rails/pull/39076"),
        Case("hashed-assets", ("address",), "https://github.com/archestra-ai/archestra/pull/2316"),
        Case("page-token", ("old-data",), "https://github.com/kubeflow/pipelines/pull/13925"),
        Case("moved-page", ("address",), blind=False),
        Case("missed-rows", ("old-data",), blind=False),
        Case("prepared-statement", ("migration",), blind=False),
        Case("session-format", ("new-data", "old-data"), blind=False),
    )
}
