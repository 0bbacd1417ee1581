"""No decision reads the product's own English: with other titles, fixes and notes, a run gets the same verdict."""

import dataclasses
import itertools

import pytest

from pytest_swarm.analysis import phases
from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.observations import Visitor
from pytest_swarm.analysis.audits.release.schema import SchemaAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit, SweepProblem, TaskFailure
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.findings import RunFinding
from pytest_swarm.cli.reporting import exit_status
from pytest_swarm.measure.recording_file import read_recording
from pytest_swarm.runtime.messages import KEYWORDS, Message
from pytest_swarm.verdict.claims import Draft
from pytest_swarm.verdict.conclusion import verdict_of, without_routine
from pytest_swarm.verdict.explainer import Remark
from pytest_swarm.verdict.problems import failing_problems
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.checks.release.scripted_stack import Site
from tests.unit.pytest_swarm.snapshots.runs import RECORDINGS, RELEASES, diagnosed, with_faulty_shutdown
from tests.unit.pytest_swarm.verdict import releases


def rewordings():
    """Equal texts reveal a decision that tells two texts apart, and distinct ones a decision that matches them."""
    return itertools.repeat("some words"), (f"text {number}" for number in itertools.count())


def reword(patch, texts):
    """Replace the catalogues' texts, the operations' names, and every title, fix and note when it is set."""
    for cause in Cause:
        patch.setattr(cause, "message", next(texts))
        if isinstance(cause.advice, str):
            patch.setattr(cause, "advice", next(texts))
    for cause in SkewCause:
        patch.setattr(cause, "message", next(texts))
        patch.setattr(cause, "fix", next(texts))
    patch.setattr(RunFinding, "message", property(lambda _: Message(next(texts))))
    patch.setattr(Remark, "text", property(lambda remark: remark[1] and next(texts)))
    patch.setattr(phases.Operation, "name", property(lambda _: next(texts), lambda *_: None), raising=False)
    patch.setattr(phases.Operation, "__post_init__", lambda _: None)

    def set_reworded(draft, name, value):
        is_text = name == "title" or (name == "fix" and value)
        object.__setattr__(draft, name, Message(next(texts)) if is_text else value)

    patch.setattr(Draft, "__setattr__", set_reworded)


def decisions(run):
    conclusion, problems = verdict_of(run, KEYWORDS)
    return {
        "exit status": exit_status(run, if_invalid=2),
        "result": conclusion.result,
        "safety": conclusion.safety,
        "losses": [(cause.code, cause.service, cause.count) for cause in run.causes],
        "causes": set(failing_problems(run)),
        "problems": [(each.code, each.lost, each.affects, each.is_allowed, each.fixes) for each in problems],
        "untested": without_routine(run, conclusion, problems, KEYWORDS)[1],
    }


def assert_wording_is_not_read(build):
    expected = decisions(build())
    for texts in rewordings():
        with pytest.MonkeyPatch.context() as patch:
            reword(patch, texts)
            assert decisions(build()) == expected


@pytest.mark.integration
@pytest.mark.parametrize("file", RECORDINGS, ids=lambda file: file.name.removesuffix(".json.gz"))
def test_recorded_run(file):
    recording = read_recording(file).losses

    assert_wording_is_not_read(lambda: diagnosed(recording))


@pytest.mark.parametrize("name", RELEASES)
def test_swept_release(name, monkeypatch):
    result = Site(monkeypatch, **RELEASES[name]).release().result

    assert_wording_is_not_read(lambda: result)


def swept_without_a_cause():
    """The load knows why a route fails, and the sweeps do not."""
    run = releases.release(Audits(), (Cause.PORT_CHANGED, range(160, 170)))
    lost = run.ledger.losses[0].record
    route = f"{lost.method} {lost.path}"
    failure = TaskFailure(task="User.list", visitor=Visitor.NEW, route=route, status=lost.status, detail="fails")
    cause = SkewCause.UNKNOWN
    problem = SweepProblem(cause="new-version", message=cause, fix=cause.fix, states=(State.NEW,), failures=(failure,))
    return dataclasses.replace(run, audits=run.audits.merged(Audits(sweeps=SweepAudit(problems=(problem,)))))


def without_a_schema_change():
    schema = SchemaAudit(compared=("db",), unchanged=("db",))
    run = releases.release(Audits(schema=schema), (Cause.BOTH_VERSIONS_BROKEN, range(160, 170)))
    advised = proofs.revised(run.inferred[0], advice=Cause.BOTH_VERSIONS_BROKEN.advice)
    return dataclasses.replace(run, inferred=(advised,))


def lost_at_a_faulty_stop():
    """The load and the shutdown check have found the same stop."""
    run = with_faulty_shutdown("lost=0,abandoned=0")
    stop = proofs.found(Cause.STOPPED_BUSY, 1, (), "Shut down gracefully.", losses=run.ledger.losses, full_name="web")
    return dataclasses.replace(run, inferred=(stop,))


@pytest.mark.integration
@pytest.mark.parametrize(
    "build",
    [
        releases.dropped_column,
        releases.three_problems,
        swept_without_a_cause,
        without_a_schema_change,
        lost_at_a_faulty_stop,
    ],
)
def test_problems_of_several_checks(build):
    result = build()

    assert_wording_is_not_read(lambda: result)
