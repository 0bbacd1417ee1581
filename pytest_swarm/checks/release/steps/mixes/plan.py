"""Decides which mixes of versions a release can have, and which services each needs as copies. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import MixedServices


@dataclasses.dataclass(frozen=True)
class Tiers:
    """The services whose versions differ. The web service includes a changed proxy in front of it."""

    web: tuple[str, ...] = ()
    back_ends: tuple[str, ...] = ()
    workers: tuple[str, ...] = ()
    overlapping: Collection[str] = ()
    """The servers whose old tasks still get requests when the new version has written."""
    pairs: Sequence[tuple[str, str]] = ()
    """Each of these services that calls another, with that one."""

    @property
    def servers(self) -> tuple[str, ...]:
        return (*self.web, *self.back_ends)

    @property
    def callees(self) -> tuple[str, ...]:
        """One server of each pair within a tier, which the tiers' own mixes do not separate. Callees are preferred."""
        within = [pair for pair in self.pairs if any({*pair} <= {*tier} for tier in (self.web, self.back_ends))]
        chosen: list[str] = []
        for name in (*(callee for _, callee in within), *(caller for caller, _ in within)):
            if not any(name in pair and not {*pair}.isdisjoint(chosen) for pair in within):
                chosen.append(name)
        return tuple(chosen)


class Mix(NamedTuple):
    """A state, with the services that it needs in the version which the stack does not run."""

    state: State
    servers: tuple[str, ...]
    workers: tuple[str, ...]
    has_overlap: bool
    """Whether the versions really overlap. If not, the old servers would see new data only in a rollback."""
    services: MixedServices | None


def plan_mixes(tiers: Tiers, *, is_rolled_back: bool, needs_old_web: bool = False, can_span: bool = False) -> list[Mix]:
    """Return the mixes that differ from the stack's own states. The one that copies the workers comes first.

    `can_span` says whether a Locust task sends several requests.
    """
    states = []
    if tiers.servers and tiers.workers:
        states += [State.OLD_WORKERS, State.OLD_WEB]
    elif tiers.servers and (tiers.overlapping or needs_old_web) and not is_rolled_back:
        states.append(State.OLD_WEB)
    if tiers.web and tiers.back_ends:
        states += [State.OLD_BACK_ENDS, State.NEW_BACK_ENDS]
    if tiers.callees:
        states += [State.OLD_CALLEES, State.NEW_CALLEES]
    mixes = [_mix(state, tiers, is_rolled_back=is_rolled_back) for state in states]
    if tiers.servers and can_span:
        # A page stays open in any update, but its requests reach an old server later only if the versions overlap.
        spans = [State.OLD_TO_NEW, *([State.NEW_TO_OLD] if tiers.overlapping or is_rolled_back else [])]
        mixes += [Mix(state, tiers.servers, (), has_overlap=True, services=None) for state in spans]
    return sorted(mixes, key=lambda mix: not mix.workers)


def unmixed_pairs(tiers: Tiers) -> Iterator[tuple[str, str]]:
    """Yield each caller and callee that the mixes do not combine in both directions."""
    for caller, callee in tiers.pairs:
        # The stack's own workers call its own servers, never the copies.
        is_separated = any((caller in tier) != (callee in tier) for tier in (tiers.back_ends, tiers.callees))
        if not (is_separated and caller in tiers.servers and callee in tiers.servers):
            yield caller, callee


def _mix(state: State, tiers: Tiers, *, is_rolled_back: bool) -> Mix:
    versions = state.versions
    called = tiers.callees if state in (State.OLD_CALLEES, State.NEW_CALLEES) else tiers.back_ends
    is_new = dict.fromkeys(tiers.servers, versions.is_web_new) | dict.fromkeys(called, versions.are_back_ends_new)
    servers = tuple(name for name in is_new if is_new[name] == is_rolled_back)
    mixes_workers = not state.mixes_servers and versions.are_workers_new == is_rolled_back
    old = [name for name in is_new if not is_new[name]]
    has_overlap = is_rolled_back or not old or any(name in tiers.overlapping for name in old)
    return Mix(state, servers, tiers.workers if mixes_workers else (), has_overlap, _meeting(state, tiers, called))


def _meeting(state: State, tiers: Tiers, called: tuple[str, ...]) -> MixedServices:
    """A job fails in its worker, and a call in its caller."""
    if not state.mixes_servers:
        return MixedServices(tiers.workers, tiers.web, is_subject_new=state.versions.are_workers_new)
    others = tuple(name for name in tiers.servers if name not in called)
    callers = tuple(name for name in others if any((name, callee) in tiers.pairs for callee in called))
    return MixedServices(callers or others, called, is_subject_new=state.versions.is_web_new)
