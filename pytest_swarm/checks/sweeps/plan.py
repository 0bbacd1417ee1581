"""Decides which mixes of versions a release can have, and which services each needs as copies. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.states import State


@dataclasses.dataclass(frozen=True)
class Tiers:
    """The services whose versions differ. The web service includes a changed proxy in front of it."""

    web: tuple[str, ...] = ()
    back_ends: tuple[str, ...] = ()
    workers: tuple[str, ...] = ()
    overlapping: Collection[str] = ()
    """The servers whose old tasks still get requests when the new version has written."""


class Mix(NamedTuple):
    """A state, with the services that it needs in the version which the stack does not run."""

    state: State
    servers: tuple[str, ...]
    workers: tuple[str, ...]
    has_overlap: bool
    """Whether the versions really overlap. If not, old servers see new data only here, so their failures only warn."""


def plan_mixes(tiers: Tiers, *, is_rolled_back: bool, needs_old_web: bool = False) -> list[Mix]:
    """Return the mixes that differ from the stack's own states. The one that copies the workers comes first."""
    servers = (*tiers.web, *tiers.back_ends)
    states = []
    if servers and tiers.workers:
        states += [State.OLD_WORKERS, State.OLD_WEB]
    elif servers and (tiers.overlapping or needs_old_web) and not is_rolled_back:
        states.append(State.OLD_WEB)
    if tiers.web and tiers.back_ends:
        states += [State.OLD_BACK_ENDS, State.NEW_BACK_ENDS]
    mixes = [_mix(state, tiers, is_rolled_back=is_rolled_back) for state in states]
    return sorted(mixes, key=lambda mix: not mix.workers)


def _mix(state: State, tiers: Tiers, *, is_rolled_back: bool) -> Mix:
    versions = state.versions
    is_new = dict.fromkeys(tiers.web, versions.is_web_new) | dict.fromkeys(tiers.back_ends, versions.are_back_ends_new)
    servers = tuple(name for name in is_new if is_new[name] == is_rolled_back)
    # A mix of servers keeps the stack's own workers.
    mixes_workers = state in (State.OLD_WORKERS, State.OLD_WEB) and versions.are_workers_new == is_rolled_back
    old = [name for name in is_new if not is_new[name]]
    has_overlap = is_rolled_back or not old or any(name in tiers.overlapping for name in old)
    return Mix(state, servers, tiers.workers if mixes_workers else (), has_overlap)
