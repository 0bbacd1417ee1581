"""Compares the requests of a test run with the control's."""

from __future__ import annotations

import dataclasses
import functools
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from http import HTTPStatus
from typing import NamedTuple

from pytest_swarm.checks.release.judging.symptoms import VersionAge
from pytest_swarm.checks.release.probes.replay.fields import fields_of
from pytest_swarm.checks.release.probes.replay.json_fields import Fields, gone, objects_in
from pytest_swarm.checks.release.probes.replay.statuses import UNKNOWN_ADDRESS, ResponseStatus
from pytest_swarm.checks.release.probes.replay.steps import route_of
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.masking import Mask, printable
from swarm_loadgen.server_text import member_path

_MAX_ROUTE_LENGTH = 120


class _Shape(NamedTuple):
    """A route's name, and which path segments are ids. `/notes/preview` and `/notes/17` differ only in the latter."""

    name: str
    id_segments: tuple[bool, ...]


class _Form(NamedTuple):
    """A route, and the names of the fields that a request sends to it."""

    shape: _Shape
    fields: frozenset[str]


class _Part(NamedTuple):
    """A field of a request, a header without its value, or the media type, which has no name."""

    form: _Form
    name: str
    value: str


@dataclasses.dataclass(frozen=True, eq=False, repr=False)
class ServedExchange:
    """One exchange, and the version that served it."""

    age: VersionAge
    request: Request
    response: Response
    returned: Fields = frozenset()

    @functools.cached_property
    def sent(self) -> frozenset[tuple[str, str]]:
        """The names and values of the request's fields."""
        sent = {(field.name, field.value) for field in fields_of(self.request) if not field.is_in_path}
        for _, members in objects_in(self.request.json()):  # `fields_of` has only what a replay may replace
            sent |= {
                (name, repr(value)) for name, value in members.items() if not value or type(value) in (bool, float)
            }
        return frozenset(sent)

    @functools.cached_property
    def route(self) -> str:
        """The route without ids. It may hold secrets."""
        return route_of(self.request, Mask())

    @functools.cached_property
    def result(self) -> ResponseStatus:
        return ResponseStatus.of(self.response)

    def name(self, mask: Mask) -> str:
        return f"{self.request.method} {printable(route_of(self.request, mask))[:_MAX_ROUTE_LENGTH]}"

    def describe(self, mask: Mask) -> str:
        """Return a line such as "old GET /reviews/* 404"."""
        return f"{self.age} {self.name(mask)} {self.result}"


class RouteBaseline:
    """What the routes returned in the control. `mask` hides the secrets that a path may hold."""

    def __init__(self, control: Sequence[ServedExchange], mask: Mask) -> None:
        self._mask = mask
        self._recorded = control
        self._control = list(control)
        self._words = _words_in(control)
        self._varying: dict[str, set[tuple[_Form, str]]] = {}
        """The fields whose values each test generates."""
        self._start()
        self._by_first_name = {self.name_of(served): served for served in control}

    def _start(self) -> None:
        self._names: dict[tuple[str, str], str] = {}
        self.results: dict[str, set[ResponseStatus]] = {}
        self.queries: set[str] = set()
        """The routes that are GraphQL queries."""
        self._shapes: set[_Shape] = set()
        self._served: set[tuple[VersionAge, _Shape]] = set()
        self._accepted: dict[VersionAge, dict[_Form, set[ResponseStatus]]] = defaultdict(dict)
        self._accepted_parts: dict[VersionAge, set[_Part]] = defaultdict(set)
        self._returned: dict[tuple[VersionAge, str], set[Fields]] = defaultdict(set)
        control = self._control
        self._control = []
        self.add_control(control)

    def add_control(self, run: Sequence[ServedExchange]) -> None:
        self._control += run
        for served in run:
            self.results.setdefault(self.name_of(served), set()).add(served.result)
            if served.request.graphql().kind == "query":
                self.queries.add(self.name_of(served))
        self._shapes.update(map(self._shape_of, run))
        self.note_served(run)

    def learn_variation(self, tests: Mapping[str, Sequence[ServedExchange]]) -> None:
        """Learn which names and values the tests generate, from those that differ in another run on the old version."""
        if any(age is VersionAge.NEW for age, _ in self._served):
            return  # failures already have their names
        run = [served for own in tests.values() for served in own]
        shared = self._words & _words_in(run)
        templates = {_template(served, shared) for served in run}
        kept = (served for served in self._recorded if _template(served, shared) not in templates)
        self._words &= shared | _words_in(kept)
        self._start()
        recorded = self.parts_of(self._recorded)
        for name, own in tests.items():
            made_up = self.parts_of(own) - recorded
            self._varying.setdefault(name, set()).update((part.form, part.name) for part in made_up)

    def note_served(self, run: Iterable[ServedExchange]) -> None:
        """Remember what each version has accepted and returned."""
        for served in run:
            if served.result.code not in UNKNOWN_ADDRESS:
                self._served.add((served.age, self._shape_of(served)))
            if served.result.is_good:
                self._accepted_parts[served.age] |= self.parts_of([served])
                self._accepted[served.age].setdefault(self._form_of(served), set()).add(served.result)
                self._returned[served.age, self.name_of(served)].add(served.returned)

    def parts_of(self, run: Iterable[ServedExchange]) -> set[_Part]:
        """Return what distinguishes these requests: routes, fields, values and the names of headers."""
        parts: set[_Part] = set()
        for served in run:
            form = self._form_of(served)
            headers = ((name.lower(), "") for name, _ in served.request.headers)
            own = (("", served.request.media_type), *headers, *served.sent)
            parts.update(_Part(form, name, value) for name, value in own)
        return parts

    def constants_of(self, test: str, run: Iterable[ServedExchange]) -> set[_Part]:
        """Return the parts without the values that the test generates, or without any if it has run only once."""
        parts = self.parts_of(run)
        values = {part for part in parts if part.name and part.value}
        if test not in self._varying:
            return parts - values
        return parts - {part for part in values if (part.form, part.name) in self._varying[test]}

    def has_accepted(self, age: VersionAge, test: str, served: ServedExchange) -> bool:
        return self.constants_of(test, [served]) <= self._accepted_parts[age]

    def kind_of(self, served: ServedExchange) -> tuple[_Form, ResponseStatus]:
        return self._form_of(served), served.result

    def _form_of(self, served: ServedExchange) -> _Form:
        return _Form(self._shape_of(served), frozenset(name for name, _ in served.sent))

    def lost_fields(self, name: str) -> list[str]:
        lost = gone(self._returned[VersionAge.OLD, name], self._returned[VersionAge.NEW, name])
        return [member_path(field, self._mask)[:_MAX_ROUTE_LENGTH] for field in lost]

    def has_errors(self, name: str) -> bool:
        return any(result.is_server_error for result in self.results.get(name, ()))

    def name_of(self, served: ServedExchange) -> str:
        """Return the method and the route, as they are in every run."""
        if (key := (served.request.method, served.route)) not in self._names:
            self._names[key] = self._name(served, self._words)
        return self._names[key]

    def current_name(self, name: str) -> str:
        """Return the current name for one from before the second run, which may contain a generated value."""
        return self.name_of(self._by_first_name[name]) if name in self._by_first_name else name

    def name_beside(self, served: ServedExchange, run: Iterable[ServedExchange]) -> str:
        """Return the name as `name_of` does, for a test that is in an earlier `run` but not in the control."""
        return self._name(served, self._words | _words_in(run))

    def _name(self, served: ServedExchange, words: Collection[str]) -> str:
        method, route, _ = _template(served, words)
        return f"{method} {printable(self._mask(route))[:_MAX_ROUTE_LENGTH]}"

    def _shape_of(self, served: ServedExchange) -> _Shape:
        return _Shape(self.name_of(served), tuple(word == "*" for word in _words(served.route)))

    def is_unusual(self, served: ServedExchange) -> bool:
        return not served.result.is_good and served.result not in self.results.get(self.name_of(served), ())

    def setbacks(self, run: Sequence[ServedExchange], control: Sequence[ServedExchange]) -> list[ServedExchange]:
        """Return the requests that fail where one test succeeded in its control, although it may provoke errors."""
        found = []
        for name in set(map(self.name_of, run)):
            now = [served for served in run if self.name_of(served) == name]
            before = [served for served in control if self.name_of(served) == name]
            refused = [new for new, old in zip(now, before, strict=False) if self._is_setback(new, old)]
            # A test that polls succeeds as often as before, only later.
            good_now = sum(served.result.is_good and served not in refused for served in now)
            good_before = sum(served.result.is_good and served not in refused for served in before)
            if good_now < good_before:
                found += refused
        return sorted(found, key=lambda served: served.response.started)

    def _is_setback(self, now: ServedExchange, before: ServedExchange) -> bool:
        """Whether a request fails where it succeeded. A missing redirect counts only if this version has sent it."""
        is_form = now.request.is_write and any(before.result in results for results in self._forms_like(now).values())
        return now.result.fails_after(before.result, is_form=is_form)

    def surplus_errors(
        self, run: Sequence[ServedExchange], control: Sequence[ServedExchange]
    ) -> Callable[[ServedExchange], bool]:
        """Return a predicate for errors that a run has more often than its control, on routes that worked there."""
        surplus = self._errors_in(run) - self._errors_in(control)
        working = {self.name_of(served) for served in control if served.result.is_good}
        return lambda served: self.name_of(served) in working and (self.name_of(served), served.result) in surplus

    def _errors_in(self, run: Sequence[ServedExchange]) -> Counter[tuple[str, ResponseStatus]]:
        return Counter((self.name_of(served), served.result) for served in run if not served.result.is_good)

    def has_failed(self, served: ServedExchange) -> bool:
        """Whether a response is a failure even if no test asserts on it.

        A new page may try an optional address that the old version does not have, so only known routes fail by
        rejection.
        """
        name = self.name_of(served)
        if served.result.is_server_error:
            return not self.has_errors(name)
        if served.result.code == HTTPStatus.TOO_MANY_REQUESTS or self._shape_of(served) not in self._shapes:
            return False
        return all(map(served.result.fails_after, self.results[name]))

    def is_unknown_address(self, failed: ServedExchange) -> bool:
        """Whether neither the rejecting version nor the old one has ever served the route."""
        shape = self._shape_of(failed)
        is_known = (VersionAge.OLD, shape) in self._served or (failed.age, shape) in self._served
        return failed.result.code in UNKNOWN_ADDRESS and not is_known

    def is_foreign(self, failed: ServedExchange) -> bool:
        """Whether the version accepts the route, but only with other fields."""
        accepted = {form for form, results in self._forms_like(failed).items() if results - {failed.result}}
        return bool(accepted) and self._form_of(failed) not in accepted

    def _forms_like(self, served: ServedExchange) -> dict[_Form, set[ResponseStatus]]:
        """Return the forms that the same version has accepted on the same route, with their results."""
        shape = self._shape_of(served)
        return {form: results for form, results in self._accepted[served.age].items() if form.shape == shape}


def _template(served: ServedExchange, words: Collection[str]) -> tuple[str, str, ResponseStatus]:
    path, *rest = re.split(r"([? ])", served.route, maxsplit=1)
    known = "/".join(word if word in words else "*" for word in path.split("/"))
    return served.request.method, "".join([known, *rest]), served.result


def _words_in(run: Iterable[ServedExchange]) -> set[str]:
    return {word for served in run for word in _words(served.route)}


def _words(route: str) -> list[str]:
    return re.split(r"[? ]", route, maxsplit=1)[0].split("/")
