"""A problem of lost requests or writes names the right version, and only the causes that apply."""

from __future__ import annotations

import dataclasses

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.writes import WritesAudit
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.phases import Replacement
from pytest_swarm.verdict.problems import problems_of
from swarm_loadgen.record import Shape
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.verdict.releases import UPDATE, logged, release
from tests.unit.pytest_swarm.verdicts import evidence


@pytest.mark.parametrize(
    ("images", "version"), [(("shop:1",), "old"), (("shop:2",), "new"), (("shop:1", "shop:2"), "old and new")]
)
def test_a_loss_at_a_stop_names_the_version_that_stopped(images: tuple[str, ...], version: str) -> None:
    run = release(Audits(), (Cause.STOPPED_BUSY, range(160, 165)))
    finding = proofs.revised(run.inferred[0], stopped_images=images, settings=[fixes.stop_signal("SIGINT")])

    (problem,) = problems_of(dataclasses.replace(run, inferred=(finding,)))

    assert [line.text.partition(":")[0] for line in problem.evidence if line.label == "version"] == [version]
    assert problem.config == "stop_signal: SIGINT"


@pytest.mark.parametrize(
    ("cause", "problems"),
    [
        (Cause.HEALTHY_TOO_EARLY, [("healthy-too-early", 8)]),
        (Cause.STOPPED_BUSY, [("stopped-in-flight", 5), ("lost-before", 3)]),
    ],
)
def test_the_warm_up_of_the_first_tasks_is_not_a_second_problem(cause: Cause, problems: list[tuple[str, int]]) -> None:
    run = release(Audits(), (cause, range(160, 165)), (cause, range(3)))

    found = problems_of(dataclasses.replace(run, inferred=run.inferred[:1]))

    assert [(problem.code, problem.lost) for problem in found] == problems


@pytest.mark.parametrize(("new_task", "has_worker"), [("serving", False), ("worker", True)])
def test_queues_are_mentioned_only_if_a_worker_was_replaced(new_task: str, has_worker: bool) -> None:
    writes = WritesAudit(timeout_seconds=8, acknowledged=9, lost=2, is_asynchronous=True, lost_between=(1.0, 2.0))
    update = dataclasses.replace(UPDATE, replacements=(Replacement("slot 1", 0.0, 1.0, new_task),))
    run = release(operations=[update])
    place = TaskPlace("web.1.serving", "n1", "shop:2", frozenset(), 0.0)
    ledger = dataclasses.replace(run.ledger, entries=(structs.replace(run.ledger.entries[0], led_to=place),))

    (problem,) = problems_of(dataclasses.replace(run, ledger=ledger, audits=Audits(writes=writes)))

    assert ("Celery" in problem.config) is has_worker
    assert problem.title.startswith("Stored data is wrong" if has_worker else "Background work was dropped")


@pytest.mark.parametrize(
    ("media_type", "assets", "has_note"),
    [("text/html", False, True), ("text/html", True, False), ("application/json", False, False)],
)
def test_a_pass_on_a_page_says_that_its_assets_were_not_requested(
    media_type: str, assets: bool, has_note: bool
) -> None:
    run = release()
    run.ledger.entries[0].record.shape = Shape(media_type)

    text = dataclasses.replace(run, settings=dataclasses.replace(run.settings, rate=10, assets=assets)).explain()

    assert ("assets=True" in text) is has_note


def test_a_service_that_was_down_behind_another_has_its_own_problem() -> None:
    run = release(Audits(), (Cause.ONE_REPLICA, range(160, 165)))
    api = proofs.revised(run.inferred[0], service="api", losses=())
    web = proofs.revised(run.inferred[0], service="web", hidden=(api,))

    problems = problems_of(dataclasses.replace(run, inferred=(web,)))

    assert [(problem.title.partition(",")[0], problem.lost) for problem in problems] == [("At web", 5), ("At api", 0)]


def test_an_exception_that_the_diagnosis_quotes_is_shown_once() -> None:
    run = logged(release(Audits(), (Cause.OWN_FAILURE, range(160, 165))), "OSError: refused")
    quoting = proofs.revised(run.inferred[0], evidence=(("log", "web: OSError: refused"),))

    (problem,) = problems_of(dataclasses.replace(run, inferred=(quoting,)))

    assert evidence(problem, "log") == ["web: OSError: refused"]


def test_losses_with_an_exception_are_not_called_unidentified() -> None:
    (problem,) = problems_of(logged(release(Audits(), (Cause.UNEXPLAINED, range(160, 165))), "KeyError: a", "shop:2"))

    assert (problem.code, problem.title) == ("unknown", "Requests failed while the service logged an error")
    assert evidence(problem, "log") == ["new: KeyError: a"]
    assert evidence(problem, "when") == ["during the update"]


@pytest.mark.parametrize(("version", "lines"), [("shop:1", ["old: KeyError: a"]), ("shop:2", [])])
def test_a_stop_quotes_only_the_version_that_stopped(version: str, lines: list[str]) -> None:
    run = logged(release(Audits(), (Cause.ERRORS_WHILE_STOPPING, range(160, 165))), "KeyError: a", version)
    stop = proofs.revised(run.inferred[0], stopped_images=("shop:1",))

    (problem,) = problems_of(dataclasses.replace(run, inferred=(stop,)))

    assert evidence(problem, "log") == lines
