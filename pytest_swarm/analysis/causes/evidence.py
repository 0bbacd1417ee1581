"""Words what was observed when requests were lost: the caller's log, the tasks' states and their logs. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.causes.advice import VAGUE_CAUSES, Cause
from pytest_swarm.analysis.causes.circumstances import MAX_STARTUP_SECONDS, Circumstances, Loss
from pytest_swarm.analysis.causes.proof import Proof, Source
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.analysis.causes.upstream_errors import without_request
from pytest_swarm.analysis.kinds import format_times
from pytest_swarm.analysis.log_errors import last_message, relevant_line, shortened
from pytest_swarm.analysis.phases import operations_in
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS, Drain, TaskLifetime
from pytest_swarm.runtime.messages import counted

Row = tuple[str, str]
"""A label and a text."""
_TASKS_SHOWN = 6
_LOG_LAG_SECONDS = 0.1
_DESCRIPTIONS = {*VAGUE_CAUSES, Cause.REJECTED, Cause.DURING_MIGRATION, Cause.HANGS}
_IN_RESPONSES = {
    Cause.IDLE_TIMEOUT: "each connection was closed at once, after a longer pause than any other survived",
    Cause.ASSETS_NOT_READY: "a page named assets that a task of the same version lacked",
}


def proof_of(cause: Cause, loss: Loss) -> Proof | None:
    """Cite what was observed at the first loss of a cause. A cause that only describes its losses has no proof."""
    if cause in _DESCRIPTIONS:
        return None
    if Trait.INJECTED in cause.traits:
        faults = [each for each in operations_in(loss.run.ledger.phases) if each.is_fault or each.killed]
        begun = [fault for fault in faults if fault.started <= loss.ended]
        labels = ", ".join(dict.fromkeys(f'"{fault.label}"' for fault in begun or faults))
        return Source.FAULTS("fault", labels) if faults else None
    if cause in _IN_RESPONSES:
        return Source.RESPONSES("seen", _IN_RESPONSES[cause])
    if cause is Cause.PROXY_DOWN and not loss.gap:
        return Source.RESPONSES("seen", f"{loss.facts.name} refused the clients' connections")
    if cause.skew:
        return Source.RESPONSES("seen", _pattern_of(loss))
    return Source.TASKS(*_tasks_at(loss, loss.run))


def _pattern_of(loss: Loss) -> str:
    began = loss.run.change_started
    before = sum(time < began for time in loss.run.traffic.success_times.get(loss.route, ()))
    worked = f"worked {format_times(before)} before the change, and " if before else ""
    return f"{' '.join(loss.route)} {worked}first failed after {max(loss.began - began, 0):.1f} s"


def account_of_caller(losses: Sequence[Loss]) -> Iterator[Row]:
    """Quote the first line with the most frequent reason, or say that a proxy logged none."""
    facts = losses[0].facts
    accounts = [loss.account for loss in losses if loss.account]
    if accounts:
        counts = Counter(account.failure for account in accounts)
        line = max(accounts, key=lambda account: counts[account.failure]).line
        yield "log", f"{facts.caller}: {shortened(without_request(facts.redact(line)))}"
    elif facts.proxy and not facts.upstream_errors and any(loss.is_from_proxy for loss in losses):
        yield "seen", f"no line of {facts.proxy.title}'s log explains these; check that it has {facts.proxy.logging}"


def of_drain(drain: Drain) -> Iterator[Row]:
    if drain.is_incomplete:
        counts = {"busy connection": drain.busy, "idle connection": drain.idle}
        left_open = " and ".join(counted(count, noun) for noun, count in counts.items() if count)
        announced = f", and had announced the close of {drain.announced} more" if drain.announced else ""
        yield "seen", f"swarmd stopped waiting for {left_open} of the task{announced}"


def changed_callees(facts: ServiceFacts, services: Sequence[Circumstances]) -> Iterator[Row]:
    changed = [run.facts.name for run in services if run.facts.name in facts.callees and run.changes]
    if changed:
        yield "also", f"{facts.name} may only pass on the errors of {' or '.join(changed)}, which changed too"


def what_would_decide(loss: Loss, rivals: Sequence[Loss], *, has_fix: bool) -> Row:
    """Name the experiment or the log that tells the faults of a tie apart."""
    names = list(dict.fromkeys(each.facts.name for each in (loss, *rivals)))
    lead = "the fix below is for the first; " if has_fix else ""
    if len(names) > 1:
        return "decide", f"{lead}update {' and '.join(names)} one at a time to tell which"
    if loss.facts.caller and not loss.known_tasks:
        return "decide", f"{lead}let {loss.facts.caller} log each failed upstream's address"
    if not has_fix:
        return "decide", f"let {loss.facts.name} log each request, to show which task failed"
    return "decide", "the fix below is for the first; if the losses remain with it, the other is the cause"


def state_at(loss: Loss, path: Sequence[Circumstances]) -> Iterator[Row]:
    """Describe each service on the path at the end of a request."""
    logs = [[text for time, text in run.facts.log if _is_near(time, loss)] for run in path]
    quotes = [relevant_line(lines, run.facts.redact) for run, lines in zip(path, logs, strict=True)]
    # Beside an error, another service's last line would look like one too.
    if not any(quotes):
        quotes = [last_message(lines, run.facts.redact) for run, lines in zip(path, logs, strict=True)]
    for run, quote in zip(path, quotes, strict=True):
        yield _tasks_at(loss, run)
        if quote:
            yield "log", f"{run.facts.name}: {without_request(quote)}"


def _tasks_at(loss: Loss, run: Circumstances) -> Row:
    recent = [task for task in run.tasks if task.since <= loss.ended <= task.finished + MAX_STARTUP_SECONDS]
    states = [f"{_name(task, run)} {_state(task, loss.ended)}" for task in recent[-_TASKS_SHOWN:]]
    return "tasks", f"{run.facts.name}, at the first loss: {', '.join(states) or 'none running'}"


def _name(task: TaskLifetime, run: Circumstances) -> str:
    return f"{'new ' if task.since >= run.change_started else ''}task {task.slot}"


def _is_near(logged: float, loss: Loss) -> bool:
    return -NEAR_SECONDS <= logged - loss.ended <= _LOG_LAG_SECONDS


def _state(task: TaskLifetime, moment: float) -> str:
    if task.finished <= moment:
        return f"{'failed' if task.has_failed else 'exited'} {moment - task.finished:.1f} s earlier"
    if task.stop_requested <= moment:
        return f"stopping for {moment - task.stop_requested:.1f} s"
    if task.started <= moment:
        return f"running for {moment - task.started:.1f} s"
    return f"starting for {moment - task.since:.1f} s"
