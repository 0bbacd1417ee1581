"""The differences between the orchestrators, where the policy leaves them a choice. Pure."""

from typing import NamedTuple


class Conduct(NamedTuple):
    monitors_every_task: bool = False
    """It monitors the tasks of a restart, a move or a scaling too, and not only those that replace an old task."""
    ignores_node_faults: bool = False
    counts_stopped_tasks: bool = False
    recounts_after_change: bool = False
    """After any change of the service, its ratio has only the slots that are outdated then."""
    acts_after_delay: bool = False
    """It finishes its batch and the delay before its action, and monitors until a second after that."""
    keeps_last_task: bool = False
    """Stop-first keeps the last old task, whose slot counts as failed once all others have."""
    retries_failed_slots: bool = False
    """A tolerated failure leaves the old task in its slot only once the restart policy has given up."""
    keeps_policy_in_rollback: bool = False
    starts_early: bool = False
    has_readiness_timeout: bool = False
    may_skip_healthcheck: bool = False


DOCKER = Conduct(
    counts_stopped_tasks=True, recounts_after_change=True, acts_after_delay=True, may_skip_healthcheck=True
)
SWARMD = Conduct(
    monitors_every_task=True,
    ignores_node_faults=True,
    keeps_last_task=True,
    retries_failed_slots=True,
    keeps_policy_in_rollback=True,
    starts_early=True,
    has_readiness_timeout=True,
)


def conduct_of(*, is_swarmd: bool) -> Conduct:
    return SWARMD if is_swarmd else DOCKER
