"""Compares the requests of a test run with those of the control."""

from __future__ import annotations

import dataclasses
import functools
import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from http import HTTPStatus
from typing import NamedTuple

from pytest_swarm.skew.core.evidence import Age, Evidence
from pytest_swarm.skew.replay.messages import Request, Response
from pytest_swarm.skew.replay.steps import has_password, route_of
from swarm_loadgen import patterns
from swarm_loadgen.masking import Mask, printable

_SHOWN_REQUESTS = 3
_MAX_ROUTE_LENGTH = 120
UNKNOWN_ADDRESS = (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.GONE)
_SIGNED_OUT = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)

_Shape = tuple[str, tuple[bool, ...]]


class Result(NamedTuple):
    status: int
    leads_to_login: bool

    @property
    def is_server_error(self) -> bool:
        return not 0 < self.status < HTTPStatus.INTERNAL_SERVER_ERROR

    @property
    def is_good(self) -> bool:
        return 0 < self.status < HTTPStatus.BAD_REQUEST and not self.leads_to_login

    def __str__(self) -> str:
        return f"{self.status or 'no response'}{' to the login' * self.leads_to_login}"


@dataclasses.dataclass(frozen=True, repr=False)
class Served:
    """One exchange, and the version that served it."""

    age: Age
    request: Request
    response: Response

    @functools.cached_property
    def route(self) -> str:
        """The route without ids. It may hold secrets."""
        return route_of(self.request, Mask())

    @functools.cached_property
    def result(self) -> Result:
        location = self.response.header("location") if self.response.status // 100 == 3 else ""
        return Result(self.response.status, patterns.LOGIN in patterns.classify_location(location))

    def name(self, mask: Mask) -> str:
        return f"{self.request.method} {printable(route_of(self.request, mask))[:_MAX_ROUTE_LENGTH]}"

    def describe(self, mask: Mask) -> str:
        """Return a line such as "old GET /reviews/* 404"."""
        return f"{self.age} {self.name(mask)} {self.result}"


class Usual:
    """What the routes returned in the control. `mask` hides the secrets that a path may hold."""

    def __init__(self, runs: Sequence[Sequence[Served]], mask: Mask) -> None:
        counts = Counter(word for run in runs for word in {word for each in run for word in _words(each.route)})
        # Tests put random names into paths. A word that two runs share is no such name.
        self._words = {word for word, count in counts.items() if count > 1 or len(runs) == 1}
        self._mask = mask
        self._names: dict[tuple[str, str], str] = {}
        self.results: dict[str, set[Result]] = {}
        self.queries: set[str] = set()
        """The routes that are GraphQL queries."""
        self._served: set[tuple[Age, _Shape]] = set()
        self._shapes: set[_Shape] = set()
        self._most_errors: Counter[tuple[str, Result]] = Counter()
        for run in runs:
            self.add_control(run)

    def add_control(self, run: Sequence[Served]) -> None:
        for each in run:
            self.results.setdefault(self.name_of(each), set()).add(each.result)
            self.queries |= {self.name_of(each)} if each.request.graphql()[0] == "query" else set()
        self._most_errors |= self._errors_in(run)
        self._shapes.update(map(self._shape_of, run))
        self.note_served(run)

    def note_served(self, run: Iterable[Served]) -> None:
        """Remember which version has which routes."""
        self._served |= {(each.age, self._shape_of(each)) for each in run if each.result.status not in UNKNOWN_ADDRESS}

    def name_of(self, served: Served) -> str:
        """Return the method and the route, as they are in every run."""
        if (key := (served.request.method, served.route)) not in self._names:
            path, *rest = re.split(r"([? ])", served.route, maxsplit=1)
            known = "/".join(word if word in self._words else "*" for word in path.split("/"))
            self._names[key] = f"{key[0]} {printable(self._mask(''.join([known, *rest])))[:_MAX_ROUTE_LENGTH]}"
        return self._names[key]

    def _shape_of(self, served: Served) -> _Shape:
        """`/notes/preview` has the name of `/notes/17`, but is another route."""
        return self.name_of(served), tuple(word == "*" for word in _words(served.route))

    def is_unusual(self, served: Served) -> bool:
        return not served.result.is_good and served.result not in self.results.get(self.name_of(served), ())

    def suspects_in(self, run: Sequence[Served]) -> Callable[[Served], bool]:
        """Return a test for the errors that this run has more often than the control, where tests may provoke them."""
        surplus = self._errors_in(run) - self._most_errors
        return lambda served: (self.name_of(served), served.result) in surplus

    def _errors_in(self, run: Sequence[Served]) -> Counter[tuple[str, Result]]:
        return Counter((self.name_of(each), each.result) for each in run if not each.result.is_good)

    def has_failed(self, served: Served) -> bool:
        """Whether a response is a failure even if no test asserts on it.

        A new page may try an optional address that the old version lacks, so only a known route fails by a rejection.
        """
        usual, result = self.results.get(self.name_of(served), set()), served.result
        if result.is_server_error:
            return not any(each.is_server_error for each in usual)
        is_rejected = not result.is_good and result.status != HTTPStatus.TOO_MANY_REQUESTS
        return is_rejected and self._shape_of(served) in self._shapes and all(each.is_good for each in usual)

    def evidence(
        self, served: Sequence[Served], mask: Mask, quote: Callable[[Served], str], index: int | None
    ) -> Evidence:
        """Explain a failure by the requests up to the error at `index`, or else by the last ones."""
        last = served[: None if index is None else index + 1][-_SHOWN_REQUESTS:]
        requests = tuple(each.describe(mask) for each in last)
        if index is None:
            return Evidence(requests=requests)
        failed, name = served[index], self.name_of(served[index])
        write = next((each for each in reversed(served[:index]) if each.request.is_write), failed)
        usual = sorted(self.results.get(name, ()))
        instead = f" instead of {usual[0]}" if usual else ""
        return Evidence(
            message=failed.response.error or f"returns {failed.result}{instead}",
            requests=requests,
            age=failed.age,
            status=failed.result.status,
            exception=quote(failed),
            after="" if write.age is failed.age else self.name_of(write),
            is_unknown_address=failed.result.status in UNKNOWN_ADDRESS
            and (failed.age, self._shape_of(failed)) not in self._served,
            is_signed_out=failed.result.leads_to_login or failed.result.status in _SIGNED_OUT,
            is_login=has_password(failed.request),
        )


def _words(route: str) -> list[str]:
    return re.split(r"[? ]", route, maxsplit=1)[0].split("/")
