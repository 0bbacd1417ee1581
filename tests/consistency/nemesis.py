"""A seeded fault schedule. It names managers by Raft role, because the leader is only known when a fault starts.

Faults are sequential: each is healed before the next, with time for the managers to converge. Some faults break the
quorum, which may fail requests but must never lose an acknowledged write.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from random import Random
from typing import Protocol


class Role(StrEnum):
    """The role of one of three managers when the fault starts."""

    LEADER = "leader"
    FOLLOWER = "follower"
    OTHER = "other follower"


class FaultKind(StrEnum):
    """The type of a fault."""

    KILL = "kill"
    """`kill -9`; healing restarts the managers from their files."""
    CRASH = "crash"
    """`kill -9` of the daemon only, which its supervisor restarts."""
    PAUSE = "pause"
    """SIGSTOP; healing sends SIGCONT."""
    CUT = "cut"
    """Packets are dropped for each (sender, receiver) pair."""
    SKEW = "skew"
    """The wall clock jumps; healing restores it."""


Pairs = tuple[tuple[Role, Role], ...]


def _both_directions(*pairs: tuple[Role, Role]) -> Pairs:
    return tuple(pairs) + tuple((other, one) for one, other in pairs)


LEADER, FOLLOWER, OTHER = Role.LEADER, Role.FOLLOWER, Role.OTHER


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault; times in seconds."""

    name: str
    kind: FaultKind
    targets: tuple[Role, ...] = ()
    cuts: Pairs = ()
    """(sender, receiver)"""
    jump: float = 0.0
    """The offset of the wall clock."""
    start_time: float = 0.0
    """Relative to the start of the run."""
    duration: float = 0.0

    def __str__(self) -> str:
        return f"{self.start_time:.1f} s {self.name} for {self.duration:.1f} s"


FAULTS = (
    Fault("kill leader", FaultKind.KILL, (LEADER,)),
    Fault("kill follower", FaultKind.KILL, (FOLLOWER,)),
    Fault("kill two", FaultKind.KILL, (LEADER, FOLLOWER)),
    Fault("kill all", FaultKind.KILL, (LEADER, FOLLOWER, OTHER)),
    Fault("crash leader", FaultKind.CRASH, (LEADER,)),
    Fault("crash all", FaultKind.CRASH, (LEADER, FOLLOWER, OTHER)),
    Fault("pause leader", FaultKind.PAUSE, (LEADER,)),
    Fault("pause follower", FaultKind.PAUSE, (FOLLOWER,)),
    Fault("pause two", FaultKind.PAUSE, (LEADER, OTHER)),
    Fault("isolate leader", FaultKind.CUT, cuts=_both_directions((LEADER, FOLLOWER), (LEADER, OTHER))),
    Fault("isolate follower", FaultKind.CUT, cuts=_both_directions((FOLLOWER, LEADER), (FOLLOWER, OTHER))),
    Fault("bridge over follower", FaultKind.CUT, cuts=_both_directions((LEADER, OTHER))),
    Fault("bridge over leader", FaultKind.CUT, cuts=_both_directions((FOLLOWER, OTHER))),
    Fault("drop to leader", FaultKind.CUT, cuts=((FOLLOWER, LEADER), (OTHER, LEADER))),
    Fault("drop from leader", FaultKind.CUT, cuts=((LEADER, FOLLOWER), (LEADER, OTHER))),
    Fault("drop from follower to leader", FaultKind.CUT, cuts=((FOLLOWER, LEADER),)),
    Fault("drop from leader to follower", FaultKind.CUT, cuts=((LEADER, FOLLOWER),)),
    Fault("isolate all", FaultKind.CUT, cuts=_both_directions((LEADER, FOLLOWER), (LEADER, OTHER), (FOLLOWER, OTHER))),
    Fault("clock ahead", FaultKind.SKEW, (LEADER,), jump=3600.0),
    Fault("clock behind", FaultKind.SKEW, (LEADER,), jump=-3600.0),
)


@dataclass(frozen=True, slots=True)
class FaultTiming:
    """Ranges of durations, in seconds."""

    duration: tuple[float, float] = (0.5, 6.0)
    pause: tuple[float, float] = (1.0, 5.0)
    """Between the end of one fault and the beginning of the next."""


DEFAULT_TIMING = FaultTiming()
FAST_TIMING = FaultTiming(duration=(0.5, 3.0), pause=(0.5, 2.0))
"""For short runs: at least one fault every 5 s."""


def plan(
    seed: int, seconds: float, *, faults: Sequence[Fault] = FAULTS, pace: FaultTiming = DEFAULT_TIMING
) -> Iterator[Fault]:
    """The faults of a run, all healed within `seconds`. A fault repeats only after all others have occurred."""
    rng = Random(f"nemesis {seed}")
    remaining: list[Fault] = []
    now = rng.uniform(*pace.pause)
    while True:
        if not remaining:
            remaining = rng.sample(faults, len(faults))
        duration = rng.uniform(*pace.duration)
        if now + duration > seconds:
            return
        yield replace(remaining.pop(), start_time=now, duration=duration)
        now += duration + rng.uniform(*pace.pause)


class FaultInjector(Protocol):
    """The fault injection interface of a real or simulated cluster. Managers are identified by name."""

    def kill(self, names: Sequence[str]) -> None:
        """Kill the managers simultaneously."""
        ...

    def restart(self, names: Sequence[str]) -> None:
        """Restart killed managers."""
        ...

    def crash(self, names: Sequence[str]) -> None:
        """Kill the managers' daemons simultaneously."""
        ...

    def wait_restarted(self, names: Sequence[str]) -> None:
        """Wait until the crashed daemons have restarted."""
        ...

    def pause(self, names: Sequence[str]) -> None:
        """Pause the managers."""
        ...

    def resume(self, names: Sequence[str]) -> None:
        """Resume paused managers."""
        ...

    def cut(self, pairs: Sequence[tuple[str, str]]) -> None:
        """Drop packets from the first to the second of each pair."""
        ...

    def heal(self) -> None:
        """Stop dropping packets."""
        ...

    def skew(self, name: str, seconds: float) -> None:
        """Offset the manager's wall clock by `seconds`; 0 restores it."""
        ...


def begin(fault: Fault, injector: FaultInjector, names: Mapping[Role, str]) -> Callable[[], None]:
    """Inject the fault, and return a function that heals it."""
    targets = [names[part] for part in fault.targets]
    if fault.kind is FaultKind.KILL:
        injector.kill(targets)
        return lambda: injector.restart(targets)
    if fault.kind is FaultKind.CRASH:
        injector.crash(targets)
        return lambda: injector.wait_restarted(targets)
    if fault.kind is FaultKind.PAUSE:
        injector.pause(targets)
        return lambda: injector.resume(targets)
    if fault.kind is FaultKind.CUT:
        injector.cut([(names[one], names[other]) for one, other in fault.cuts])
        return injector.heal
    injector.skew(targets[0], fault.jump)
    return lambda: injector.skew(targets[0], 0.0)
