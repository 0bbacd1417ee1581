"""The shutdown check on real servers, each with a faulty and a corrected image. `-s` shows each result."""

from __future__ import annotations

import pytest

from tests.benchmarks.shutdown import images
from tests.benchmarks.shutdown.cases import CASES, PORT, VARIANTS
from tests.benchmarks.shutdown.conftest import RUNS, check, verdict_of

pytestmark = [pytest.mark.cluster, pytest.mark.benchmark, pytest.mark.loss_budget(abandoned="any")]


@pytest.fixture(scope="session")
def swarm_images() -> dict[str, str]:
    images.build()
    names = [case.image(variant) for case in CASES.values() for variant in VARIANTS]
    return {name: name for name in names}


@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("name", CASES)
def test_only_the_faulty_image_fails(deploy_one, record, name: str, variant: str, cores: str) -> None:
    """Corrected images always get the instant route, which is the hardest for them."""
    case = CASES[name]
    web = deploy_one(case.image(variant))
    request = {"port": PORT, "path": case.route if variant == "faulty" else "/instant"}
    if case.longest_request:
        request["longest_request"] = case.longest_request

    verdicts = [verdict_of(check(web, **request)) for _ in range(RUNS)]

    record(server=name, variant=variant, cores=cores, verdicts=verdicts)
    assert "untested" not in verdicts
    assert {verdict == "pass" for verdict in verdicts} == {variant == "corrected"}
