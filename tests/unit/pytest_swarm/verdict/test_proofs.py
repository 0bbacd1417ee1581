"""Without the evidence that it cites, a recorded run's cause disappears."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.release.experiments import NO_INVESTIGATION
from pytest_swarm.analysis.audits.release.observations import Aspect
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.checks.recorded_run import result_of
from pytest_swarm.measure.recording_file import read_recording
from pytest_swarm.verdict.problems import judged

RECORDINGS = sorted(Path(__file__).parents[1].rglob("*.json.gz"))


def with_result(saved, **fields):
    return saved._replace(result=saved.result and structs.replace(saved.result, **fields))


def with_audits(saved, **audits):
    return with_result(saved, audits=saved.result and structs.replace(saved.result.audits, **audits))


def with_audit(saved, name, **fields):
    audit = saved.result and getattr(saved.result.audits, name)
    return with_audits(saved, **{name: audit and structs.replace(audit, **fields)})


def with_migrations(saved, **fields):
    release = saved.result and saved.result.audits.release
    migrations = tuple(structs.replace(each, **fields) for each in release.migrations) if release else ()
    return with_audit(saved, "release", migrations=migrations)


def with_losses(saved, **fields):
    return saved._replace(losses=saved.losses and dataclasses.replace(saved.losses, **fields))


def without_rows(saved, *aspects):
    def others(rows):
        return [row for row in rows if row.subject.aspect not in aspects]

    change = saved.result and dataclasses.replace(saved.result.change, rows=others(saved.result.change.rows))
    return with_result(saved._replace(rows=others(saved.rows)), change=change)


def without_quotes(saved):
    """The rows of `skew` quote the exception of each failed request."""
    rows = saved.result.change.rows if saved.result else ()
    rows = [structs.replace(row, example=structs.replace(row.example, exception="")) for row in rows]
    return with_result(saved, change=saved.result and dataclasses.replace(saved.result.change, rows=rows))


def without_responses(saved):
    """Only the times of the losses remain, without the successes that they contrast with."""
    if saved.losses:
        entries = []
        for entry in saved.losses.ledger.losses:
            record = entry.record.altered(
                status=None, stage="head", error=None, shape=None, reused=None, nth_on_connection=0
            )
            later = {"phase": saved.losses.ledger.phases[-1], "ended_in": saved.losses.ledger.phases[-1]}
            entries.append(structs.replace(entry, record=record, request_class="reset", fails_anyway=False, **later))
        saved = with_losses(saved, ledger=dataclasses.replace(saved.losses.ledger, entries=tuple(entries)), replayed={})
    return with_audits(saved, locustfile=None)


def without_tasks(saved):
    unknown = {"stops": {}, "stale_addresses": (), "empty_volumes": (), "upstream_errors": ()}
    services = (
        [([], dataclasses.replace(facts, **unknown)) for _, facts in saved.losses.services] if saved.losses else []
    )
    service = saved.result and saved.result.service and dataclasses.replace(saved.result.service, hidden_losses=())
    return with_audits(with_result(with_losses(saved, services=services), service=service), downtime=None)


def without_faults(saved):
    def of_plan(phase):
        return dataclasses.replace(phase, operations=tuple(each for each in phase.operations if not each.is_fault))

    ledger = saved.losses.ledger
    return with_losses(saved, ledger=dataclasses.replace(ledger, phases=tuple(map(of_plan, ledger.phases))))


def without_exits(saved):
    saved = with_result(saved, change=dataclasses.replace(saved.result.change, failure=""))
    return with_audit(saved, "services", failures=())


def without_stops(saved):
    jobs = saved.result.audits.sweeps and saved.result.audits.sweeps.jobs
    saved = with_audit(saved, "sweeps", jobs=jobs and structs.replace(jobs, stops=()))
    return with_audits(saved, shutdown=None, rehearsal=None)


def without_errors(saved):
    services = saved.result and saved.result.audits.services
    failures = [structs.replace(each, line="", lack_of_memory="") for each in services.failures] if services else []
    saved = with_audit(
        without_quotes(without_rows(saved, Aspect.LOG)), "services", exceptions=(), failures=tuple(failures)
    )
    return with_audit(with_migrations(saved, log=(), lack_of_memory=""), "release", refusals=())


WITHOUT = {
    Source.RESPONSES: without_responses,
    Source.TASKS: without_tasks,
    Source.FAULTS: without_faults,
    Source.EXITS: without_exits,
    Source.STOPS: without_stops,
    Source.STATES: lambda saved: with_audits(saved._replace(rows=[]), sweeps=None, skew=None, replay=None),
    Source.EXPERIMENTS: lambda saved: saved._replace(investigation=NO_INVESTIGATION),
    Source.DATABASES: lambda saved: with_audits(without_rows(saved, Aspect.TABLE), schema=None),
    Source.ERRORS: without_errors,
    Source.VIOLATIONS: lambda saved: with_audits(saved, policy=None),
    Source.OUTAGES: lambda saved: with_audits(saved, expected_losses=None, recovery=None),
}


def proven(saved):
    """Return the source of each cause that has a proof."""
    drafts = [draft for draft in judged(result_of(saved)) if draft.claim.proof]
    return {(draft.claim.cause, draft.fix): draft.claim.source for draft in drafts}


def test_every_source_can_be_removed():
    assert WITHOUT.keys() == set(Source)


@pytest.mark.integration
@pytest.mark.parametrize("file", RECORDINGS, ids=lambda file: f"{file.parent.name}/{file.name.partition('.')[0]}")
def test_a_cause_disappears_with_the_evidence_that_it_cites(file):
    """Another check may prove the same cause. It must then cite other evidence, and disappear with that."""
    saved = read_recording(file)
    for cause, cited in proven(saved).items():
        rest, source, removed = saved, cited, []
        while source is not None:
            assert source not in removed, cause
            removed.append(source)
            rest = WITHOUT[source](rest)
            source = proven(rest).get(cause)
