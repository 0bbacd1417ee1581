"""`swarm-rollout advise`: finds the fastest update policy that stays within the budget, by trying several."""

from __future__ import annotations

import dataclasses
import itertools
import statistics
from collections.abc import Iterator, Sequence

from tabulate import tabulate

from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.single_instances import harm_of_second_task
from pytest_swarm.cli.release.check_config import AdviseConfig
from pytest_swarm.cli.release.deployment import DeployedStack, Deploying
from pytest_swarm.cli.reporting import FAILED, PASSED, UNPROVEN, Reporter
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service_spec import pinned_image_of, with_policy
from pytest_swarm.load.generator import InvalidRun, LoadFailed
from pytest_swarm.measure.result import Status
from pytest_swarm.runtime.errors import message_of
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.session.session import Session
from pytest_swarm.stack.rolling_update import RollingUpdate


@dataclasses.dataclass
class PolicyTrial:
    """One update policy, and the results of its runs."""

    order: str
    parallelism: int
    seconds: list[float] = dataclasses.field(default_factory=list)
    lost: int = 0
    sent: int = 0
    problem: str = ""
    """Why the policy is ruled out."""
    is_unproven: bool = False

    def compose_lines(self) -> str:
        return f"deploy:\n  update_config:\n    order: {self.order}\n    parallelism: {self.parallelism}\n    delay: 0s"


def candidates(replicas: int) -> Iterator[PolicyTrial]:
    """Yield each update order with three values of parallelism: all replicas, half of them, and one."""
    sizes = dict.fromkeys([max(1, replicas), max(1, (replicas + 1) // 2), 1])
    return itertools.starmap(PolicyTrial, itertools.product(("start-first", "stop-first"), sizes))


def advise(deploying: Deploying, config: AdviseConfig, reporter: Reporter) -> int:
    """Try each policy once, then repeat the fastest until one passes `runs` times. Returns the exit status."""
    with deploying as deployment:
        change = deployment.release.changes.get(deployment.release.main)
        if change is None:
            raise BadStack("--update names a one-shot service, which has no update policy: name a long-running one")
        images = itertools.cycle(map(pinned_image_of, [change.new_spec, change.old_spec]))
        trials = list(_allowed(deployment, config, reporter))
        if not trials:
            raise BadStack(f"{deployment.release.main} can be updated only with downtime: --allow-downtime measures it")
        for trial in trials:
            _try(trial, next(images), deployment, reporter.session)
        best = None
        while best is None and (left := [trial for trial in trials if not trial.problem]):
            fastest = min(left, key=lambda trial: statistics.median(trial.seconds))
            while not fastest.problem and len(fastest.seconds) < config.runs:
                _try(fastest, next(images), deployment, reporter.session)
            best = None if fastest.problem else fastest
        reporter.session.any_failed = best is None
    is_unproven = all(trial.is_unproven for trial in trials)
    if_not_passed = UNPROVEN if is_unproven else FAILED
    status = reporter.write(PASSED if best and deployment.is_restored else if_not_passed)
    engine = deployment.service.cluster.engine.title_on(deployment.service.cluster.docker_version)
    unproven = f"unproven: no update showed what {deployment.release.main} loses"
    reporter.console.result([_table(trials), "", unproven if is_unproven else _advice(best, engine, reporter.session)])
    return status


def _allowed(deployment: DeployedStack, config: AdviseConfig, reporter: Reporter) -> Iterator[PolicyTrial]:
    """Yield the policies to try. One that takes the service down needs the user's consent."""
    harm = _harm_of_overlap(deployment)
    for trial in candidates(deployment.service.deployment.replicas):
        is_risky = trial.order == "stop-first" and not config.allow_downtime
        if harm and trial.order == "start-first":
            reporter.console.notes(f"start-first is not tried, because {deployment.release.main} {harm}")
        elif is_risky and trial.parallelism >= sum(map(is_running, deployment.service.tasks())):
            reporter.console.notes(
                f"stop-first with parallelism {trial.parallelism} is not tried, because it stops all tasks of "
                f"{deployment.release.main}: --allow-downtime tries it"
            )
        else:
            yield trial


def _harm_of_overlap(deployment: DeployedStack) -> str:
    """A service with several replicas already runs a second task."""
    settings = deployment.service.deployment
    if settings.replicas > 1:
        return ""
    container = deployment.release.changes[deployment.release.main].old_spec["TaskTemplate"]["ContainerSpec"]
    command = [*(container.get("Command") or ()), *(container.get("Args") or ())]
    return harm_of_second_task(settings.image, settings.publish.values(), command)


def _try(trial: PolicyTrial, image: str, deployment: DeployedStack, session: Session) -> None:
    """Measure one update with the trial's policy."""
    session.progress(f"trying {trial.order} with parallelism {trial.parallelism}")
    deployment.service.reconfigure(lambda spec: with_policy(spec, trial.order, trial.parallelism))
    try:
        result = deployment.measure(RollingUpdate(image))
    except (InvalidRun, LoadFailed, DeadlineExceeded) as error:
        trial.problem = message_of(error, session.dialect).partition("\n")[0]
        return
    if result.change.failure:
        trial.problem = result.change.failure.partition("\n")[0]
        return
    session.runs.append(result)
    trial.lost += result.ledger.lost
    trial.sent += result.ledger.sent
    trial.seconds.append(result.ledger.operations_seconds)
    trial.is_unproven = bool(result.messages(Severity.UNPROVEN))
    if result.status is Status.OVER_BUDGET:
        trial.problem = "; ".join(map(str, result.broken))
    elif result.status is not Status.PASSED:
        trial.problem = result.verdict(session.dialect)


def _table(trials: Sequence[PolicyTrial]) -> str:
    rows = [
        {
            "order": trial.order,
            "parallelism": trial.parallelism,
            "runs": len(trial.seconds),
            "seconds": statistics.median(trial.seconds) if trial.seconds else None,
            "lost": f"{trial.lost} of {trial.sent}",
            "": trial.problem,
        }
        for trial in trials
    ]
    return tabulate(rows, headers="keys", floatfmt=".1f", missingval="-")


def _advice(best: PolicyTrial | None, engine: str, session: Session) -> str:
    budget = session.options.loss_budget
    if best is None:
        causes = {finding.cause: str(finding) for run in session.runs for finding in run.causes}
        hidden = {loss.service: loss.text for run in session.runs if run.service for loss in run.service.hidden_losses}
        headline = f"No policy stays within {budget}: the service needs another change."
        return "\n".join([headline, *causes.values(), *hidden.values()])
    allows_losses = budget.with_loss_limit().get("lost") != 0 or budget.downtimes
    what = f"stayed within {budget}" if allows_losses else "lost nothing"
    runs = len(best.seconds)
    seconds = statistics.median(best.seconds)
    return (
        f"The fastest update by {engine} that {what}, in {runs} runs, takes {seconds:.1f} s:\n\n{best.compose_lines()}"
    )
