"""Fabricated histories of a service, from a few lines on when each task was in which state."""

import dataclasses

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.checks.policy.history import History, Revision
from pytest_swarm.cluster.services.service_spec import UpdatePolicy

POLL = 0.2
POLICY = UpdatePolicy("stop-first", 1, 0.0, 5.0, "pause", 0.0)


def task(name, *states, node="n1", blind=(0.0, 0.0)):
    """Return the transitions of a task such as `b2`, which has the version b and the slot 2.

    Each state is a time and a text such as `running/shutdown`. No poll succeeds during the `blind` period.
    """
    transitions = []
    created = states[0][0]
    for time, text in states:
        state, _, desired = text.partition("/")
        is_unseen = blind[0] < time < blind[1]
        if is_unseen and transitions and transitions[-1].time == blind[1]:
            transitions.pop()
        seen, unseen = (blind[1], blind[1] - blind[0]) if is_unseen else (time, POLL)
        slot = int(name[1:].rstrip("'"))
        transitions.append(
            Transition(seen, name, slot, node, state, desired or "running", unseen, name[0], created, time)
        )
    return transitions


def old(name, stopped=None, exit_seconds=0.5, **keywords):
    """A task that runs before the load, and is told to stop at `stopped`."""
    stop = [] if stopped is None else [(stopped, "running/shutdown"), (stopped + exit_seconds, "shutdown/shutdown")]
    return task(name, (-60.0, "running"), *stop, **keywords)


def new(name, created, started, ran=None, *later, **keywords):
    running = [] if ran is None else [(ran, "running")]
    return task(name, (created, "assigned/ready"), (started, "starting"), *running, *later, **keywords)


def revision(time, version, state="updating", request="first", replicas=2, is_automatic=False, **policy):
    """The swarm keeps no previous specification after an automatic rollback."""
    own = dataclasses.replace(POLICY, **policy)
    return Revision(time, version, own, replicas, state, request, previous_spec="" if is_automatic else "kept")


def history(*tasks, revisions=(), replicas=2, ended=100.0, evicted=(), **policy):
    """The update from a to b begins at 10 s. `revisions` follow that."""
    first = [revision(0.0, "a", "", "", replicas, **policy), revision(10.0, "b", replicas=replicas, **policy)]
    transitions = sorted((transition for own in tasks for transition in own), key=lambda transition: transition.time)
    return History("web", [*first, *revisions], transitions, 0.0, ended, evicted=dict(evicted))


def in_batches(replicas, parallelism):
    """A correct stop-first update, in which a batch takes 3 s."""
    tasks = []
    for slot in range(1, replicas + 1):
        began = 10.0 + 3 * ((slot - 1) // parallelism)
        tasks += [old(f"a{slot}", began), new(f"b{slot}", began, began + 1, began + 3)]
    ended = 20.0 + 3 * replicas
    completed = revision(ended, "b", "completed", replicas=replicas, parallelism=parallelism)
    return history(*tasks, revisions=[completed], replicas=replicas, ended=ended + 5, parallelism=parallelism)


def scaled_during_the_first_start():
    """What Docker does: the scaling at 16 s begins slot 2 while slot 1 is starting."""
    scaled = revision(16.0, "b", request="scaled", replicas=3)
    tasks = old("a1", 10.0), new("b1", 10.0, 11.0, 23.0), old("a2", 16.0), new("b2", 16.0, 17.0, 29.0)
    return history(*tasks, new("b3", 16.0, 16.4, 28.0), revisions=[scaled])
