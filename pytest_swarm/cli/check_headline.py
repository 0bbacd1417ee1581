"""The first line of the verdict of `check`: what was released, how long that took, and what was lost. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pytest_swarm.audits.release import ReleaseAudit, ReleasedService
from pytest_swarm.measure.result import Result
from pytest_swarm.runtime.messages import Dialect


def headline(result: Result, dialect: Dialect, engine: str) -> str:
    """Return the headline of a release that `engine` applied."""
    ledger, release = result.ledger, result.audits.release or ReleaseAudit()
    seconds = {each.name.removeprefix("failed "): each.seconds for each in result.operations}
    services, has_failed = release.services, bool(result.change.failure)
    so_far = "; ".join([f"{ledger.lost} of {ledger.sent} lost so far", *result.audits.headlines()])
    if "update" not in seconds:
        if has_failed:
            return f"the migration failed after {ledger.operations_seconds:.1f} s, so no service was updated: {so_far}"
        return f"only the migration ran, in {ledger.operations_seconds:.1f} s: {result.verdict(dialect)}"
    names, new = _listed(each.name for each in services), _new_version(services)
    if has_failed and "rollback" not in seconds:
        return f"the update of {names}{new} by {engine} failed after {seconds['update']:.1f} s: {so_far}"
    verb = "was" if len(services) == 1 else "were"
    text = f"{names} {verb} updated{new} by {engine} in {seconds['update']:.1f} s"
    old = _to(each.old_image for each in services if each.old_image and (len(services) == 1 or _has_new_image(each)))
    if has_failed:
        return f"{text}, and the rollback{old} failed after {seconds['rollback']:.1f} s: {so_far}"
    if "rollback" in seconds:
        text += f" and rolled back{old} in {seconds['rollback']:.1f} s"
    return f"{text}: {result.verdict(dialect)}"


def _has_new_image(service: ReleasedService) -> bool:
    return service.old_image not in (None, service.new_image)


def _new_version(services: Sequence[ReleasedService]) -> str:
    return _to(each.new_image for each in services if len(services) == 1 or _has_new_image(each))


def _to(images: Iterable[str]) -> str:
    return f" to {listed}" if (listed := _listed(images)) else ""


def _listed(words: Iterable[str]) -> str:
    *first, last = [*dict.fromkeys(words)] or [""]
    return f"{', '.join(first)} and {last}" if first else last
