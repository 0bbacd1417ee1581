"""Says why a Locust task fails, from a direct observation or an experiment, or else that this is not known. Pure.

Each state of a release is an experiment too: it differs from an earlier one in one step, and its new and returning
users differ only in where they have started.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import FailureKey, Investigation, Part, PartKind, Recurrence
from pytest_swarm.analysis.audits.release.observations import (
    EMPTIED,
    LOST,
    UNSERVED,
    UNSHARED,
    Aspect,
    Cell,
    Judgment,
    Subject,
    Visitor,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import UNTRIED
from pytest_swarm.analysis.causes.known_errors import cause_of_error
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.log_errors import shows_missing_schema
from pytest_swarm.checks.release.judging.causes import Patterns, cause_of, of_old_client
from pytest_swarm.checks.release.judging.experiment_decisions import Dependence, Inference, Question, conclude
from pytest_swarm.verdict.wording import listed
from swarm_loadgen.sweep.messages import START, start_of

_OPEN = (SkewCause.NEW_VERSION, SkewCause.OLD_DATA, SkewCause.OLD_USERS, SkewCause.OLD_SESSIONS)
"""The sweeps have too few new users to show that those are spared."""
_IN_A_SPAN = {
    SkewCause.OLD_PAGE: "{what} fails on the new version after a page or response of the old one",
    SkewCause.NEW_REQUEST: "{what} fails on the old version after a page or response of the new one",
}


class Reason(NamedTuple):
    cause: SkewCause
    title: str = ""
    """The result for this failure, if that says more than the cause's own message."""
    cure: tuple[Part, ...] = ()
    seen: tuple[str, ...] = ()
    proof: str = ""
    tried: str = ""
    has_fix: bool = True


def open_questions(cells: Sequence[Cell], early: Collection[str] = ()) -> list[Question]:
    """Return the failures on the new version that need experiments. The old one has always failed what is `early`."""
    if _has_known_error(cells):
        return []
    failed = [cell for cell in cells if cell.judgment is Judgment.FAILED and cell.subject.visitor]
    failed = [cell for cell in failed if cell.subject.visitor is not Visitor.GENERATED]
    earlier = {cell.key for cell in failed if cell.state is State.MIGRATED}
    may_be_local = any(cell.symptom == UNSHARED and cell.state is State.NEW for cell in cells)
    reasons = Reasons(cells, Investigation())
    questions: dict[FailureKey, Question] = {}
    for cell in failed:
        if cell.state is not State.NEW or cell.example.follows or cell.subject.is_of_old_file:
            continue
        if cell.key in earlier or reasons.of(cell).cause in _OPEN:
            key = reasons.key_of(cell)
            tasks = questions[key].tasks if key in questions else frozenset()
            usual = cell.control_failures / max(cell.control_attempts, 1)
            has_control = _what(cell) not in early and cell.example.location not in early
            tasks |= {cell.subject.task}
            questions[key] = Question(key, tasks, may_be_local, usual, has_control, has_cause=cell.key in earlier)
    return list(questions.values())


def open_requests(cells: Sequence[Cell]) -> dict[FailureKey, int]:
    """Return the generated requests whose server errors on the new version need experiments, with their statuses."""
    failed = [cell for cell in cells if cell.judgment is Judgment.FAILED and cell.subject.visitor]
    of_tasks = {cell.key for cell in failed if cell.subject.visitor is not Visitor.GENERATED}
    own = [cell for cell in failed if cell.key not in of_tasks and cell.example.status >= 500]
    known = {cell.key for cell in own if cell.state is State.MIGRATED}
    reasons = Reasons(cells, Investigation())
    on_new = [cell for cell in own if cell.state is State.NEW and cell.key not in known and cell.symptom != UNTRIED]
    unknown = [] if _has_known_error(cells) else [cell for cell in on_new if reasons.of(cell).cause in _OPEN]
    return {cell.key: cell.example.status for cell in unknown}


def _has_known_error(cells: Sequence[Cell]) -> bool:
    on_new = [cell for cell in cells if cell.state is State.NEW and cell.failures]
    lines = [cell.example.text for cell in on_new if cell.subject.aspect is Aspect.LOG]
    return any(shows_missing_schema(line) or cause_of_error(line) for line in lines)


def unexplained(cell: Cell) -> Reason:
    what = _what(cell) or cell.example.worker or cell.subject.name
    verb = "logs a new error" if cell.subject.aspect is Aspect.LOG else "fails"
    title = f"{what} {verb} {cell.state.description}, and the run does not show why"
    return Reason(SkewCause.UNKNOWN, title, tried=cell.doubt, has_fix=False)


class Reasons:
    """Explains the failed cells of requests and tasks. `cells` are all of the release, also those that passed."""

    def __init__(self, cells: Sequence[Cell], investigation: Investigation) -> None:
        self._cells = cells
        self._failing = [cell for cell in cells if cell.judgment in (Judgment.FAILED, Judgment.SUSPECT)]
        self._investigation = investigation
        self._patterns = Patterns(cells)

    def of(self, cell: Cell) -> Reason:
        """Return the reason of a failure. `cell` is of its first state."""
        reason = self._by_state(cell)
        if observed := self._by_observation(cell, reason.cause):
            return observed
        if 4 * cell.failures < 3 * cell.attempts:
            return reason._replace(seen=(*reason.seen, f"{cell.what}: {cell.rates}"))
        return reason

    def by_pattern(self, failed: Sequence[Cell]) -> Reason:
        """Return what the states of one failure say. Different versions are the cause only if a control has passed."""
        cause = cause_of(self._patterns.of(failed))
        is_in_doubt = failed[0].doubt and cause in (SkewCause.SERVICES, *_IN_A_SPAN)
        return unexplained(failed[0]) if is_in_doubt or cause is SkewCause.UNKNOWN else Reason(cause)

    def key_of(self, cell: Cell) -> FailureKey:
        """Return what an experiment counts. A route with a random name recurs only as a failure of its task."""
        of_task = Aspect.TASK, cell.subject.task, cell.symptom
        is_of_task = any(other.key == of_task and other.state is cell.state for other in self._failing)
        return of_task if is_of_task else (Aspect.STATUS, cell.subject.name, cell.symptom)

    def _by_observation(self, cell: Cell, by_state: SkewCause) -> Reason | None:
        lost = [other for other in self._failing if other.symptom == LOST]
        if files := tuple(other.example.text for other in lost if other.subject.name == cell.example.route):
            return Reason(SkewCause.FILES_LOST, seen=files)
        if self._lacks_rows(cell, by_state):
            # The schema check adds the tables as evidence.
            return Reason(SkewCause.DATA_LOST if cell.state is State.MIGRATED else SkewCause.ROWS_LOST)
        if store := self._emptied_store(cell):
            title = f"the release empties {store.subject.name}, and users from before it are signed out"
            return Reason(SkewCause.STORE_EMPTIED, title, seen=(store.what,), proof=self._proof_by_users(cell))
        has_logged = any(other.example.version and other.symptom != UNSHARED for other in self._in(cell.state))
        if cell.symptom == UNSERVED and not has_logged:
            return Reason(SkewCause.UNKNOWN, seen=(f"{cell.what}: {cell.rates}",), has_fix=False)
        # A mix of versions is not the cause of what the new version also fails by itself.
        alone = [other for other in self._in(State.NEW) if other.key == cell.key and other.subject.task]
        if cell.state.is_mix and alone and not cell.example.is_denied:
            return Reason(SkewCause.UNKNOWN, seen=(str(alone[0]), str(cell)), has_fix=False)
        return None

    def _by_state(self, cell: Cell) -> Reason:
        if cell.state is State.NEW:
            return self._on_new_version(cell)
        states = list(dict.fromkeys(other.state for other in self._failing))
        later = [other for state in states[states.index(cell.state) :] for other in self._same_as(cell, state)]
        reason = self.by_pattern([cell, *later])
        if reason.cause is SkewCause.DATA_LOST:
            has_lost_rows = any(other.subject.aspect is Aspect.TABLE for other in self._in(cell.state))
            return reason._replace(proof=self._proof_by_users(cell), has_fix=has_lost_rows)
        if reason.cause in _IN_A_SPAN:
            proof = f"failed {cell.failures} of {cell.attempts} times in such a task, and works on one version alone"
            return reason._replace(title=_IN_A_SPAN[reason.cause].format(what=_what(cell)), proof=proof)
        return reason

    def _on_new_version(self, cell: Cell) -> Reason:
        conclusion = conclude(self.key_of(cell), self._investigation)
        folders = tuple(other.what for other in self._in(State.NEW) if other.symptom == UNSHARED)
        if conclusion.dependence is Dependence.OTHER_TASK:
            return _of_other_task(cell, conclusion, folders)
        if self._spares_new_users(cell):
            return self._of_returning_users(cell)._replace(seen=folders)
        if all(other.subject.is_of_old_file for other in self._same_as(cell, State.NEW)):
            return Reason(of_old_client(cell.example))
        tried = "" if cell.subject.visitor is Visitor.GENERATED else _tried(conclusion)
        if conclusion.cure:
            return _of_parts(cell, conclusion)._replace(tried=tried)
        if of_records := self._of_old_records(cell):
            return of_records
        if conclusion.dependence is Dependence.NONE:
            replaced = conclusion.without_effect or self._investigation.parts
            parts = listed(map(str, replaced), most=len(replaced))
            title = f"{_what(cell)} fails on the new version by itself, also with fresh {parts}"
            proof = f"failed {_times(conclusion.before)} with fresh {parts}"
            return Reason(SkewCause.OWN_FAULT, title, proof=proof, tried=tried)
        title = f"{_what(cell)} fails on the new version, and the run does not show why"
        hits_new_users = any(other.subject.visitor is Visitor.NEW for other in self._same_as(cell, State.NEW))
        tried = "; ".join([*([tried] if hits_new_users else []), *self._obstacles(cell)])
        return Reason(SkewCause.NEW_VERSION, title, seen=folders, tried=tried, has_fix=False)

    def _of_old_records(self, cell: Cell) -> Reason | None:
        """Another route shares that cause if all errors were first logged for the routes of those records."""
        erring = {other.example.during for other in self._in(State.NEW)} - {""}
        for records in self._investigation.old_records:
            is_related = records.has_route(_what(cell)) or (erring and all(map(records.has_route, erring)))
            if is_related and records.status == cell.example.status:
                title = f"{_what(cell)} fails on the records that the old version created"
                proof = f"all {records.old} that {records.route} created before the release fail when they are read"
                return Reason(SkewCause.OLD_RECORDS, title, proof=f"{proof}, and none of {records.new} from after it")
        return None

    def _of_returning_users(self, cell: Cell) -> Reason:
        proof = self._proof_by_users(cell)
        if cell.example.is_denied:
            return Reason(SkewCause.OLD_SESSIONS, proof=proof)
        # The same users get other records from this route, so their sessions work.
        if any(other.subject.name == cell.example.route for other in self._passed(cell.state, Visitor.FROM_OLD)):
            return Reason(SkewCause.OLD_DATA, proof=proof)
        is_of_url = cell.subject.visitor is Visitor.EARLIER_URL
        whom = Visitor.EARLIER_URL if is_of_url else "users whose session began on the old version"
        title = f"{_what(cell)} fails for {whom}, and works for new users"
        return Reason(SkewCause.OLD_USERS, title, proof=proof)

    def _spares_new_users(self, cell: Cell) -> bool:
        """Whether new users have run the same task beside the returning ones, and never met this symptom."""
        of_new = [other for other in self._in(cell.state) if other.subject.visitor is Visitor.NEW]
        is_shared = any(
            other.symptom == cell.symptom and (other.subject.task == cell.subject.task or _what(other) == _what(cell))
            for other in of_new
        )
        # The new users who would have met it may be those whose login has failed.
        are_selected = any(other.subject.task == start_of(cell.subject.task) for other in of_new)
        has_recurred = bool(self._on_stack(cell).failures)
        return not (is_shared or are_selected or has_recurred) and bool(self._successes_of_new_users(cell))

    def _on_stack(self, cell: Cell) -> Recurrence:
        """Return how further new users have fared on the stack itself."""
        key = self.key_of(cell)
        own = [each for each in self._investigation.experiments if not each.fresh and cell.state is State.NEW]
        return own[0].recurrence_of(key) if own else Recurrence(key)

    def _successes_of_new_users(self, cell: Cell) -> int:
        own = [other for other in self._passed(cell.state, Visitor.NEW) if other.subject.task == cell.subject.task]
        same = [other for other in own if other.subject.name == cell.example.route]
        return max((other.attempts for other in same or own), default=0) + self._on_stack(cell).successes

    def _proof_by_users(self, cell: Cell) -> str:
        if not self._spares_new_users(cell):
            return ""
        new = f"0 of {self._successes_of_new_users(cell)} for new users"
        return f"failed {cell.failures} of {cell.attempts} times for {cell.subject.visitor}, and {new}"

    def _emptied_store(self, cell: Cell) -> Cell | None:
        """Return the store that was emptied in the step after which only the earlier users are signed out."""
        beside = self._in(cell.state)
        store = next((other for other in beside if other.subject.aspect is Aspect.STORE), None)
        denied = [other for other in beside if other.example.is_denied and other.subject.visitor is Visitor.FROM_OLD]
        if not (denied and cell.example.status < 500 and self._spares_new_users(cell)):
            return None
        # The sessions still exist if an old server accepts them afterwards.
        accepted = {other.subject for other in self._passed(State.OLD_WEB, Visitor.FROM_OLD)}
        return store if accepted.isdisjoint(other.subject for other in denied) else None

    def _lacks_rows(self, cell: Cell, by_state: SkewCause) -> bool:
        """Whether a request misses rows that the step before its first failure has deleted."""
        losses = {other.symptom for other in self._in(cell.state) if other.subject.aspect is Aspect.TABLE}
        # Any user may be denied once the accounts are gone. A few purged rows do not explain that.
        is_refused = cell.example.is_denied or cell.subject.task.endswith(f".{START}")
        if EMPTIED in losses and is_refused and cell.example.status < 500:
            return True
        # A URL that fails here is still served by the old version, so its data exists.
        is_stored = any(other.subject.aspect is Aspect.URL and other.what == cell.what for other in self._failing)
        is_of_old_data = by_state in (SkewCause.OLD_DATA, SkewCause.OLD_USERS)
        return bool(losses & {LOST, EMPTIED}) and is_of_old_data and not is_stored

    def _obstacles(self, cell: Cell) -> Iterator[str]:
        """Yield why the experiments have no conclusion."""
        key = self.key_of(cell)
        is_generated = cell.subject.visitor is Visitor.GENERATED
        experiments = [each for each in self._investigation.experiments if not each.is_old]
        experiments = [each for each in experiments if each.is_twin == is_generated]
        if failing := [
            each for each in self._investigation.experiments if each.is_old and each.recurrence_of(key).failures
        ]:
            yield f"the control fails too: {replace(failing[-1], tallies=(failing[-1].recurrence_of(key),))}"
        elif self._investigation.interruption:
            yield self._investigation.interruption
        elif blocked := [each for each in experiments if each.obstacle or (each.fresh and each.side_effects)]:
            yield f"no result for {blocked[-1]}"
        elif own := [each for each in experiments if each.recurrence_of(key).attempts]:
            yield f"the last experiment decided nothing: {replace(own[-1], tallies=(own[-1].recurrence_of(key),))}"

    def _in(self, state: State) -> list[Cell]:
        return [cell for cell in self._failing if cell.state is state]

    def _same_as(self, cell: Cell, state: State) -> list[Cell]:
        """Return the confirmed failures of the same route or task, with the same status."""
        failed = [other for other in self._in(state) if other.judgment is Judgment.FAILED and other.subject.visitor]
        return [other for other in failed if (_what(other), other.example.status) == (_what(cell), cell.example.status)]

    def _passed(self, state: State, visitor: Visitor) -> list[Cell]:
        """Return the routes that have worked at least once. What the sweep after the load failed has its own state."""
        failures = Counter[Subject]()
        for cell in self._cells:
            if cell.state is state or (cell.state is State.AFTER_LOAD and state is State.NEW):
                failures[cell.subject] += cell.failures
        own = [cell for cell in self._cells if cell.state is state and cell.subject.visitor is visitor]
        routes = [cell for cell in own if cell.subject.aspect is Aspect.STATUS and not cell.symptom]
        return [cell for cell in routes if cell.attempts > failures[cell.subject]]


def _of_other_task(cell: Cell, conclusion: Inference, folders: tuple[str, ...]) -> Reason:
    proof = (
        f"failed {_times(conclusion.before)} after a move to another new task, and {_times(conclusion.after)} on one"
    )
    if folders and not cell.example.is_denied:
        title = f"{_what(cell)} fails on other tasks, because the new version stores files outside its volumes"
        return Reason(SkewCause.UNSHARED_FILES, title, seen=folders, proof=proof)
    title = f"{_what(cell)} fails when a user moves to another task of the new version"
    return Reason(SkewCause.UNSHARED_STATE, title, seen=folders, proof=proof)


def _of_parts(cell: Cell, conclusion: Inference) -> Reason:
    cure = conclusion.cure
    kinds = {part.kind for part in cure}
    proof = f"failed {_times(conclusion.before)} without that change, and {_times(conclusion.after)} with it"
    if kinds == {PartKind.TASKS}:
        title = (
            f"{_what(cell)} fails on the running tasks of the new version, and works on a task that has just started"
        )
        return Reason(SkewCause.RUNNING_TASKS, title, cure, proof=proof)
    places = " or ".join(f"the {part}" if part.kind is PartKind.VOLUME else part.name for part in cure)
    if kinds == {PartKind.VOLUME}:
        cause, other = SkewCause.OLD_VOLUME, "a fresh one"
    elif any(part.needs_setup for part in cure):
        cause, other = SkewCause.OLD_RECORDS, "a fresh one"
    else:
        cause, other = SkewCause.OLD_DATA, "an empty one"
    other = "fresh ones" if len(cure) > 1 else other
    if conclusion.dependence is Dependence.PARTS:
        title = f"{_what(cell)} fails on the data that the old version left in {places}, and works with {other}"
        return Reason(cause, title, cure, proof=proof)
    if conclusion.dependence is Dependence.FILLING:
        title = f"{_what(cell)} fails on the new version by itself, once it has filled {places} with its own data"
        return Reason(SkewCause.OWN_FAULT, title, cure, proof=f"{proof}; it failed again after more requests")
    who = "on both versions" if conclusion.dependence is Dependence.BOTH_VERSIONS else "on the new version"
    title = f"{_what(cell)} fails {who} with the data in {places}, and works with {other}"
    return Reason(SkewCause.NEW_VERSION, title, cure, proof=proof, has_fix=False)


def _tried(conclusion: Inference) -> str:
    fresh = [f"fresh {part}" for part in conclusion.without_effect]
    # A cure has these parts fresh too, and may need that.
    label = "not enough" if conclusion.cure and fresh else "without effect"
    return f"{label}: {listed(['new users', *fresh], most=len(fresh) + 1)}"


def _times(share: tuple[int, int]) -> str:
    return f"{share[0]} of {share[1]} times"


def _what(cell: Cell) -> str:
    return cell.example.route or cell.subject.task
