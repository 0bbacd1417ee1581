"""The one rule for calling a release safe: the absence of failures counts only with evidence of a test. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.release import ReleaseAudit
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity

_UNPROVEN = Severity.UNPROVEN


class Missing(FindingKind):
    SAME_IMAGE = (
        _UNPROVEN,
        "both versions of {services} have the same image content and settings: rebuild the new image, or name another",
    )
    CODE_HIDDEN = (
        _UNPROVEN,
        "the service {service} mounts {mount} over the new image's code, so both versions ran the same: remove the "
        "mount in a second Compose file, or give each version its own checkout with {use.from_ref}",
    )
    NOT_REACHED = (
        _UNPROVEN,
        "no request reached a service that the release changes in {combinations}: send requests that the proxy "
        "forwards, or bypass it with {use.through}",
    )
    TESTS_NOT_JUDGED = (
        _UNPROVEN,
        "only {count} of {total} tests were judged: the others are skipped, or do not pass repeatedly on the old "
        "version; fix or deselect them",
    )
    HEALTH_UNKNOWN = (
        _UNPROVEN,
        "the new version of {service} was not seen to pass its healthcheck: let that pass without a route out, or "
        "disable it in a second Compose file",
    )


class Exercised(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What the requests and tests were observed to reach."""

    reached: Annotated[
        dict[Combination, bool], Meta(description="Whether the containers of a combination received its requests.")
    ] = {}
    tests: Annotated[int, Meta(description="Including those that skip themselves.")] = 0
    tests_judged: Annotated[int, Meta(description="Those that were rerun, or passed once and were replayed.")] = 0


def missing_evidence(release: ReleaseAudit, exercised: Exercised) -> list[RunFinding]:
    """Return why a release is unproven even if nothing has failed, the most fundamental reason first."""
    missing = missing_of_release(release)
    if unreached := [version for version, was_reached in exercised.reached.items() if not was_reached]:
        missing.append(Missing.NOT_REACHED(combinations=", ".join(unreached)))
    if 2 * exercised.tests_judged < exercised.tests:
        missing.append(Missing.TESTS_NOT_JUDGED(count=exercised.tests_judged, total=exercised.tests))
    unhealthy = (service for service in release.services if service.is_healthy is False and not service.is_idle)
    return missing + [Missing.HEALTH_UNKNOWN(service=service.name) for service in unhealthy]


def missing_of_release(release: ReleaseAudit) -> list[RunFinding]:
    """Return the reasons that apply to every method: the new code or its migration did not run."""
    return [*_same_code(release), *(finding for finding in release.findings() if finding.severity is _UNPROVEN)]


def untested_services(release: ReleaseAudit) -> Iterator[str]:
    """Yield a warning for each service that lacks evidence, in a release that has it for another."""
    for code in release.same_code:
        if not code.mount:
            yield f"both versions of {code.service} have the same image content and settings"
    for service in release.services:
        if service.was_reached is False:
            yield f"the new version of {service.name} received no request: add a test that reaches it"


def hidden_code(release: ReleaseAudit) -> list[RunFinding]:
    hidden = [code for code in release.same_code if code.mount and code.is_changed]
    return [Missing.CODE_HIDDEN(service=code.service, mount=code.mount) for code in hidden]


def _same_code(release: ReleaseAudit) -> Iterator[RunFinding]:
    yield from hidden_code(release)
    same = {code.service for code in release.same_code if not code.mount}
    changed = {
        *(service.name for service in release.services),
        *(migration.service for migration in release.migrations),
    }
    if same and changed <= same:
        yield Missing.SAME_IMAGE(services=", ".join(sorted(same)))
