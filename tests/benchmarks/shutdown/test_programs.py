"""The shutdown check on unmodified programs, given only a port and a health route. `-s` shows each result."""

from __future__ import annotations

import pytest

from tests.benchmarks.shutdown import program_images
from tests.benchmarks.shutdown.conftest import RUNS, check, verdict_of
from tests.benchmarks.shutdown.programs import PROGRAMS, Program
from tests.benchmarks.shutdown.slow_request import stop_during_slow_request
from tests.pasting import keywords_in

pytestmark = [pytest.mark.cluster, pytest.mark.benchmark]

FAULTY = [name for name, program in PROGRAMS.items() if not program.is_correct]


@pytest.fixture(scope="session")
def swarm_images(request: pytest.FixtureRequest) -> dict[str, str]:
    names = sorted({item.callspec.params["name"] for item in request.session.items})
    program_images.build(names)
    return {PROGRAMS[name].image: PROGRAMS[name].image for name in names}


def request_to(program: Program) -> dict[str, object]:
    return {"port": program.port, "scheme": program.scheme, "path": program.path}


@pytest.mark.parametrize("name", PROGRAMS)
def test_the_verdict_equals_the_truth(deploy_one, record, name: str, cores: str) -> None:
    program = PROGRAMS[name]
    web = deploy_one(program.image)

    verdicts = [verdict_of(check(web, **request_to(program))) for _ in range(RUNS)]

    record(program=name, cores=cores, verdicts=verdicts)
    assert "untested" not in verdicts
    assert {verdict == "pass" for verdict in verdicts} == {program.is_correct}


@pytest.mark.parametrize("name", FAULTY)
def test_the_printed_fix_works(deploy_one, record, name: str) -> None:
    """Both the truth's slow request and the check must pass with it."""
    program = PROGRAMS[name]
    fault = check(deploy_one(program.image), **request_to(program)).fault
    # The fix asks the user to fill in what it has masked.
    keywords = keywords_in(fault.config.replace("token=*", "token=benchmark") if fault else "")

    outcome = stop_during_slow_request(
        program,
        entrypoint=keywords.get("command"),
        stop_signal=keywords.get("stop_signal"),
        grace=keywords.get("stop_grace_period"),
    )
    verdict = verdict_of(check(deploy_one(program.image, "fixed", **keywords), **request_to(program)))

    record(program=name, fix=sorted(keywords), truth_after_fix=outcome.truth, verdict_after_fix=verdict)
    assert (outcome.truth, verdict) == ("finishes", "pass")
