"""`swarm-rollout advise`: the fastest update policy that loses nothing, found by trying."""

from __future__ import annotations

import dataclasses
import statistics
import sys
from collections.abc import Iterator

from pytest_swarm.cli.check import Deployed, Place, Wanted, report, say
from pytest_swarm.cli.check_verdict import LOST, UNPROVEN, as_options
from pytest_swarm.cluster.conditions import OperationFailed, is_running
from pytest_swarm.load.generator import InvalidRun, LoadFailed
from pytest_swarm.measure.load import BudgetBroken
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded

ORDERS = ("start-first", "stop-first")


@dataclasses.dataclass(frozen=True)
class TriedPolicy:
    """How a service is updated; `parallelism` tasks at a time."""

    order: str
    parallelism: int

    def stops_all(self, tasks: int) -> bool:
        """Whether none of so many tasks runs at some time during an update."""
        return self.order == "stop-first" and self.parallelism >= tasks

    def lines(self) -> str:
        """For a compose file."""
        return f"deploy:\n  update_config:\n    order: {self.order}\n    parallelism: {self.parallelism}\n    delay: 0s"


@dataclasses.dataclass
class Trial:
    """What the updates with one policy took, in seconds, and lost; `problem` is what speaks against it."""

    policy: TriedPolicy
    seconds: list[float] = dataclasses.field(default_factory=list)
    lost: int = 0
    sent: int = 0
    problem: str = ""
    is_unproven: bool = False
    """Whether an update with it showed nothing, whatever it lost."""

    @property
    def is_good(self) -> bool:
        """Whether nothing speaks against it so far."""
        return not self.problem


def candidates(replicas: int) -> Iterator[TriedPolicy]:
    """The policies to try: all tasks at a time, half of them, and one after the other, in both orders."""
    sizes = dict.fromkeys([max(1, replicas), max(1, (replicas + 1) // 2), 1])
    for order in ORDERS:
        yield from (TriedPolicy(order, size) for size in sizes)


def advise(place: Place, wanted: Wanted, progress: Progress, runs: int) -> int:
    """Try every policy once, then the fastest that kept the budget so many times; returns the exit status.

    A policy that fails then gives way to the next one. Raises as the place does.
    """
    with place as stack:
        images = [stack.new_image, stack.old_image]
        trials = [Trial(policy) for policy in _allowed(stack, wanted, progress)]
        for trial in trials:
            _try(stack, trial, images, progress)
        best = None
        while best is None and (left := [trial for trial in trials if trial.is_good]):
            fastest = min(left, key=lambda trial: statistics.median(trial.seconds))
            while fastest.is_good and len(fastest.seconds) < runs:
                _try(stack, fastest, images, progress)
            best = fastest if fastest.is_good else None
        stack.session.any_failed = best is None
    report(stack)
    sys.stdout.write(f"{_table(trials)}\n\n{_advice(best, trials, stack, wanted)}\n")
    if best is not None:
        return 0 if stack.is_as_before else LOST
    return UNPROVEN if all(trial.is_unproven for trial in trials) else LOST


def _allowed(stack: Deployed, wanted: Wanted, progress: Progress) -> list[TriedPolicy]:
    """The policies to try; one that takes the service down needs the user's consent."""
    policies = list(candidates(stack.service.deployment.replicas))
    if wanted.allows_downtime:
        return policies
    running = sum(map(is_running, stack.service.tasks()))
    say(progress, *(_skipped(each, wanted.service) for each in policies if each.stops_all(running)))
    return [each for each in policies if not each.stops_all(running)]


def _skipped(policy: TriedPolicy, service: str) -> str:
    return (
        f"{policy.order} with {policy.parallelism} at a time is not tried, because it stops all tasks of {service}: "
        "--allow-downtime tries it"
    )


def _try(stack: Deployed, trial: Trial, images: list[str], progress: Progress) -> None:
    """Update once with this policy, from either image to the other."""
    progress(f"trying {trial.policy.order}, {trial.policy.parallelism} at a time")
    stack.set_policy(trial.policy.order, trial.policy.parallelism)
    problem = ""
    try:
        with stack.loads(stack.service, through=stack.through, **stack.settings):
            stack.update(images[0])
    except BudgetBroken:
        problem = "; ".join(str(limit) for limit in stack.loads.runs[-1].broken)
    except (InvalidRun, LoadFailed, OperationFailed, DeadlineExceeded) as error:
        problem = as_options(str(error).partition("\n")[0])
    images.reverse()
    run = stack.loads.runs[-1]
    if run.has_ended:
        trial.lost += run.lost
        trial.sent += run.ledger.sent
        trial.seconds.append(run.update_seconds)
        if run.gaps:
            problem, trial.is_unproven = as_options(f"unproven: {'; '.join(run.gaps)}"), True
    trial.problem = trial.problem or problem


def _table(trials: list[Trial]) -> str:
    from tabulate import tabulate

    rows = [
        {
            "order": trial.policy.order,
            "at a time": trial.policy.parallelism,
            "runs": len(trial.seconds),
            "seconds": statistics.median(trial.seconds) if trial.seconds else None,
            "lost": f"{trial.lost} of {trial.sent}",
            "": trial.problem,
        }
        for trial in trials
    ]
    return tabulate(rows, headers="keys", floatfmt=".1f", missingval="-")


def _advice(best: Trial | None, trials: list[Trial], stack: Deployed, wanted: Wanted) -> str:
    by = stack.service.cluster.engine.title
    if best is not None:
        seconds = statistics.median(best.seconds)
        kept = "lost nothing" if wanted.budget.limits.get("lost") == 0 else f"kept to {wanted.budget}"
        return (
            f"The fastest update by {by} that {kept}, in {len(best.seconds)} runs, takes {seconds:.1f} s:\n\n"
            f"{best.policy.lines()}"
        )
    if all(trial.is_unproven for trial in trials):
        return f"unproven: no update showed what {wanted.service} loses"
    causes = {str(finding): finding for run in stack.loads.runs for finding in run.causes}
    return "\n".join([f"No policy keeps to {wanted.budget}: something else is missing.", *causes])
