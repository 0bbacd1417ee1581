"""Finds the exceptions and SQL errors in the logs of a stack's services."""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Literal

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.observations import Aspect
from pytest_swarm.analysis.causes.known_errors import cause_of_error
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.log_errors import errors_in, may_be_handled, relevant_line, shortened, shows_wrong_schema
from pytest_swarm.checks.release.judging.symptoms import Occurrence, SkewSymptom, Symptoms, VersionAge
from pytest_swarm.checks.release.plan import Layout
from pytest_swarm.stack.client.messages import Response
from pytest_swarm.stack.client.versions import JOB_SECONDS, LOG_DELAY_SECONDS, ServiceLine
from swarm_loadgen.ids import without_ids

_MAX_ERRORS = 200
_VARYING = re.compile(r"[\w-]*\d[\w-]*|\b(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun)\b|\W+")

Redact = Callable[[str], str]


def log_delay(combination: Combination, layout: Layout) -> float:
    """Return how long after the last request the logs are read."""
    has_jobs = layout.workers and combination in (Combination.NEW, Combination.BOTH_WORKERS, Combination.OLD_WEB)
    return JOB_SECONDS if has_jobs else LOG_DELAY_SECONDS


def with_effects(found: Symptoms, layout: Layout) -> Symptoms:
    """Mark stale-statement errors as certain if a request or a job failed too. They occur once per connection."""
    logged = (symptom for symptom in found if symptom.is_logged)
    stale = {symptom for symptom in logged if cause_of_error(found[symptom].text) is SkewCause.CACHED_SCHEMA}
    has_failed = any(
        symptom.name in layout.workers if symptom in stale else failure.is_crash for symptom, failure in found.items()
    )
    certain = {symptom: replace(found[symptom], is_certain=True, may_be_handled=False) for symptom in stale}
    return {**found, **certain} if has_failed else found


def logged_errors(lines: Iterable[ServiceLine], redact: Redact = str) -> Symptoms:
    """Return the distinct errors. Repetitions with other times and ids are one error."""
    found: dict[SkewSymptom, Occurrence] = {}
    logs: dict[tuple[str, bool | None], list[ServiceLine]] = {}
    for line in lines:
        logs.setdefault((line.service, line.is_new), []).append(line)
    for log in logs.values():
        source = log[0]
        # The entries that accept a known error name this text, so it must not gain or lose a part.
        for text in errors_in([line.text for line in log]):
            symptom = SkewSymptom(Aspect.LOG, source.service, tuple(without_ids(_VARYING.sub(" ", text)).split()))
            # If both versions log the error, keep the old version's, which says more about the cause.
            is_known = symptom in found and (found[symptom].version == "old" or source.is_new is not False)
            if not is_known and len(found) < _MAX_ERRORS:
                found[symptom] = Occurrence(
                    text=shortened(text, _redacting(log, redact)),
                    version=_version_of(source),
                    is_sql=text.startswith("ERROR:"),
                    may_be_handled=may_be_handled(text),
                    is_certain=shows_wrong_schema(text),
                )
    return found


def logged_during(lines: Sequence[ServiceLine], response: Response, age: VersionAge, redact: Redact) -> str:
    """Return the line that best explains a response of one version, or ""."""
    near = [line for line in lines if response.started <= line.time <= response.finished + LOG_DELAY_SECONDS]
    own = [line for line in near if _version_of(line) == age]
    # What was logged before the response ended comes first: later lines may belong to the next request.
    early = [line for line in own if line.time <= response.finished]
    masked = _redacting(near, redact)
    return next(filter(None, (relevant_line([line.text for line in log], masked) for log in (early, own, near))), "")


def _redacting(lines: Iterable[ServiceLine], redact: Redact) -> Redact:
    """Extend `redact` with the filters of the services that logged these lines."""
    filters = [redact, *{line.redact for line in lines}]
    return lambda text: functools.reduce(lambda masked, apply: apply(masked), filters, text)


def _version_of(line: ServiceLine) -> Literal["old", "new", ""]:
    if line.is_new is None:
        return ""
    return "new" if line.is_new else "old"
