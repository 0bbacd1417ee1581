"""The shutdown check on unmodified programs, given only a port and a health route. `-s` shows each result."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.benchmarks.shutdown import program_images
from tests.benchmarks.shutdown.conftest import RUNS, check, verdict_of
from tests.benchmarks.shutdown.programs import PROGRAMS, Program
from tests.benchmarks.shutdown.slow_request import LONG_STEPS, stop_during_slow_request
from tests.support.pasting import keywords_in

pytestmark = [pytest.mark.cluster, pytest.mark.benchmark, pytest.mark.loss_budget(abandoned="any")]

TOLERANCE_SECONDS = 0.5
"""Between two stops that both end with the grace period."""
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
def test_the_printed_fix_shortens_no_request(deploy_one, record, name: str) -> None:
    """With the pasted lines, a request of 3 s and the check must pass too. A change in the code cannot be pasted."""
    program = PROGRAMS[name]
    with ThreadPoolExecutor() as threads:
        before = threads.submit(stop_during_slow_request, program, steps=LONG_STEPS)
        audit = check(deploy_one(program.image), **request_to(program))
        # The fix asks the user to fill in what it has masked.
        keywords = keywords_in(audit.fault.config.replace("token=*", "token=benchmark") if audit.fault else "")
        row = {"program": name, "verdict": verdict_of(audit), "before": before.result().survived_seconds}
        if not keywords:
            record(**row, fix="in words" if audit.fault else "none")
            return
        pasted = {
            "entrypoint": keywords.get("command"),
            "stop_signal": keywords.get("stop_signal"),
            "grace": keywords.get("stop_grace_period"),
        }
        long = threads.submit(stop_during_slow_request, program, steps=LONG_STEPS, **pasted)
        short = threads.submit(stop_during_slow_request, program, **pasted)
        fixed = check(deploy_one(program.image, "fixed", **keywords), **request_to(program))

    after = long.result().survived_seconds
    fix = "only delays" if audit.fault.in_code else f"repairs: {keywords.get('stop_signal', 'an option')}"
    record(**row, fix=fix, after=after, verdict_after_fix=verdict_of(fixed) + ", warning" * bool(fixed.caveats()))
    assert after >= row["before"] - TOLERANCE_SECONDS
    assert (short.result().truth, verdict_of(fixed)) == ("finishes", "pass")
