"""The summary and result files of a real load."""

from __future__ import annotations

import json
from collections.abc import Callable

import jsonschema
import msgspec
import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.report.summary import SCHEMA_FILE, summarize_run

pytestmark = pytest.mark.cluster

REQUESTS = 60


def test_figures_and_files_of_a_load(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=1)

    with load(web, users=5, requests=REQUESTS) as run:
        web.scale(2)

    figures = json.loads(msgspec.json.encode(summarize_run(run.result)))
    schema = json.loads(SCHEMA_FILE.read_text())
    jsonschema.validate(figures, {"$ref": "#/$defs/RunSummary", "$defs": schema["$defs"]})
    assert (figures["sent"], figures["classes"]["answered"]) == (REQUESTS, REQUESTS)
    assert len((run.folder / "requests.jsonl").read_text().splitlines()) == REQUESTS
    assert "<html" in (run.folder / "locust.html").read_text()
