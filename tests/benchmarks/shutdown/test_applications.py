"""The shutdown check on unmodified applications, on a route that uses their database. `-s` shows each result."""

from __future__ import annotations

import pytest

from pytest_swarm import Cluster, Healthcheck, ShutdownAudit
from tests.benchmarks.shutdown import program_images
from tests.benchmarks.shutdown.conftest import RUNS, check, verdict_of
from tests.benchmarks.shutdown.programs import APPLICATIONS, DATABASE_ENV, DATABASE_IS_READY, DATABASES

pytestmark = [pytest.mark.cluster, pytest.mark.benchmark, pytest.mark.loss_budget(abandoned="any")]


@pytest.fixture(scope="session")
def swarm_images(request: pytest.FixtureRequest) -> dict[str, str]:
    names = sorted({item.callspec.params["name"] for item in request.session.items})
    program_images.build(names)
    programs = [APPLICATIONS[name] for name in names]
    return {image: image for program in programs for image in (program.image, DATABASES[program.database])}


def was_held(audit: ShutdownAudit) -> bool:
    return any(request.client == "held dependency" for stop in audit.stops for request in stop.requests)


@pytest.mark.parametrize("name", APPLICATIONS)
def test_the_verdict_equals_the_truth(swarm: Cluster, deploy_one, record, name: str) -> None:
    program = APPLICATIONS[name]
    private = {"networks": [swarm.create_network("back")], "endpoint_mode": "dnsrr", "publish": {}}
    healthcheck = Healthcheck(["CMD-SHELL", DATABASE_IS_READY], interval=2, start_period=120)
    swarm.deploy(
        DATABASES[program.database], name="db", replicas=1, env=DATABASE_ENV, healthcheck=healthcheck, **private
    )
    web = deploy_one(program.image, networks=private["networks"])

    audits = [check(web, port=program.port, path=program.path) for _ in range(RUNS)]

    verdicts = list(map(verdict_of, audits))
    record(application=name, verdicts=verdicts, held=sum(map(was_held, audits)))
    assert "untested" not in verdicts
    assert {verdict == "pass" for verdict in verdicts} == {program.is_correct}
