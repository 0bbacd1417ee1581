"""Sends the generated requests. Each class of a Locust file gets one further user for them, who runs its tasks once.

The control explores, and keeps what works twice. Each later crawl repeats that, and explores only what is new or gone.
"""

from __future__ import annotations

import dataclasses
import secrets
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from datetime import date
from http import HTTPStatus
from typing import Any, NamedTuple

import gevent

from swarm_loadgen import patterns
from swarm_loadgen.crawl import addresses, openapi
from swarm_loadgen.crawl.client import CrawlClient, Recording, Reply
from swarm_loadgen.crawl.elements import PageLink
from swarm_loadgen.crawl.offers import Link, Offers
from swarm_loadgen.crawl.pages import Form
from swarm_loadgen.markers import typed_marker
from swarm_loadgen.record import ANSWERED, DENIALS, ClientRecord
from swarm_loadgen.sweep.messages import FAILING_SECONDS, Generated, Order
from swarm_loadgen.user_file.events import url_of

MAX_REQUESTS = 200
EXPLORING_SECONDS = 20.0
_URLS_PER_ROUTE = 2
_PAUSE_SECONDS = 0.001

SignIn = Callable[[], tuple[Any, Sequence[Any]]]
"""Runs the tasks of a new user. Returns that user, or None, and its successful responses."""


class _Stopped(Exception):
    """Ends a crawl. The message is a note."""


class _Sent(NamedTuple):
    user: _User
    request: Link | str
    """A form is its key."""
    record: ClientRecord
    is_offered: bool = True


@dataclasses.dataclass(eq=False)
class _User:
    sign_in: SignIn
    client: CrawlClient | None = None
    starts: list[Link] = dataclasses.field(default_factory=list)
    """What its tasks have read. The sweeps judge those routes."""
    values: openapi.KnownValues = dataclasses.field(default_factory=openapi.KnownValues)
    kept: list[Link | str] = dataclasses.field(default_factory=list)
    """The links and the forms that have worked in the control."""
    left_out: set[str] = dataclasses.field(default_factory=set)
    """The other routes and forms of the control."""


class Crawler:
    def __init__(self, sign_ins: Sequence[SignIn], record: Recording) -> None:
        self._users = [_User(sign_in) for sign_in in sign_ins]
        self._record = record

    def control(self, order: Order) -> tuple[list[Generated], str]:
        """Return both results of each request that works twice, and a note on any limit."""
        first = self._run(order, _URLS_PER_ROUTE)
        self._keep(first)
        second = self._run(order, 0)
        self._keep(second)
        sent = [each for each in (*first.sent, *second.sent) if each.request in each.user.kept]
        return [Generated(each.record) for each in sent], second.note or first.note

    def crawl(self, order: Order) -> tuple[list[Generated], str]:
        run = self._run(order, 1)
        return [Generated(each.record, each.request in each.user.kept, each.is_offered) for each in run.sent], run.note

    def _run(self, order: Order, urls_per_route: int) -> _Crawl:
        run = _Crawl(order, self._record, urls_per_route)
        try:
            for user in self._users:
                run.visit(user)
        except _Stopped as stop:
            run.note = str(stop)
        if run.is_rate_limited:
            self._users = []
        return run

    def _keep(self, run: _Crawl) -> None:
        for user in self._users:
            user.kept = [each.request for each in run.sent if each.user is user and _works(each.record)]
            user.left_out |= run.offered.get(user, set())
            user.left_out -= {_route(request) for request in user.kept}
        for each in run.sent:
            if _route(each.request) not in map(_route, each.user.kept) or (each.record.status or 500) >= 500:
                each.user.left_out.add(_route(each.request))


class _Crawl:
    """One pass of all users. A route is explored until `urls_per_route` of its URLs have worked for any of them."""

    _user: _User  # these are set by `visit`
    _client: CrawlClient
    _offers: Offers

    def __init__(self, order: Order, record: Recording, urls_per_route: int) -> None:
        self.sent: list[_Sent] = []
        self.offered: dict[_User, set[str]] = {}
        self.note = ""
        self.is_rate_limited = False
        self._order = order
        self._record = record
        self._urls_per_route = urls_per_route
        self._served = Counter[str]()
        self._seconds = 0.0
        self._explored: list[float] = []
        """The durations of the requests that the control has not kept."""

    def visit(self, user: _User) -> None:
        self._user = user
        self.offered[user] = set()
        is_first = user.client is None
        if not (self._resume() or self._sign_in()):
            return
        try:
            for link in (request for request in user.kept if isinstance(request, Link)):
                self._read(link)
            if is_first:
                self._try_usual_places()
            # Lists come first, because they have the ids for the other operations.
            for guesses in (False, False, False, True):
                self._offers.add_operations(guesses=guesses)
                for link in self._unexplored():
                    self._read(link)
        finally:
            links = self._offers.links
            self.offered[user].update(link.route for link in links.values())
            for index, each in enumerate(self.sent):
                if each.user is user and isinstance(each.request, Link):
                    self.sent[index] = each._replace(is_offered=each.request.url in links)

    def _resume(self) -> bool:
        """Return whether the user's session still works."""
        if self._user.client is None:
            return False
        self._begin(self._user.client)
        replies = self._read_starts()
        if any(_is_denied(reply.record) for reply in replies):
            return False
        for reply in replies:
            self._learn(reply)
        return True

    def _sign_in(self) -> bool:
        user = self._user
        own, responses = user.sign_in()
        if own is None:
            self.note = "the links and forms of a user class were not followed, because its further user did not start"
        origin = addresses.absolute(str(getattr(own, "host", "")), "/").rstrip("/")
        responses = [each for each in responses if addresses.is_same_origin(url_of(each.request), origin)]
        if not responses:
            return False
        client = getattr(own, "client", None)
        cookies = getattr(client, "cookiejar", None) or getattr(client, "cookies", None) or {}
        sent = [response.request for response in responses]
        user.client = CrawlClient(origin, cookies, sent, self._order.excluded, self._record)
        self._begin(user.client)
        reads = (Link.of(url_of(request)) for request in sent if request.method == "GET")
        starts = {link.route: link for link in reads if addresses.page_address(link.url, origin)}
        user.starts = [link for link in starts.values() if user.client.allows(link.url)]
        for response in (response for response in responses if response.request.method != "GET"):
            media_type = str(response.headers.get("Content-Type"))
            self._offers.learn(url_of(response.request), media_type, response.content or b"", date.today())
        replies = self._read_starts()
        user.starts = [link for link, reply in zip(user.starts, replies, strict=True) if _works(reply.record)]
        for reply in replies:
            self._learn(reply)
        return True

    def _begin(self, client: CrawlClient) -> None:
        self._client = client
        self._offers = Offers(client.origin, self._user.values, lambda: gevent.sleep(_PAUSE_SECONDS))

    def _read_starts(self) -> list[Reply]:
        self._served.update({link.route: _URLS_PER_ROUTE for link in self._user.starts})
        return [self._send("GET", link.url, link.route) for link in self._user.starts]

    def _try_usual_places(self) -> None:
        """Some applications respond to any path, so a guess counts only if it is data that offers something."""
        offers = self._offers
        offers.add([PageLink(f"{self._client.origin}/")])
        folders = openapi.folders_of(link.url for link in self._user.starts)
        documents = [folder + name for name in openapi.DOCUMENTS for folder in folders]
        for path in (*folders[1:], "/sitemap.xml", *documents):
            link = Link.of(self._client.origin + path)
            if (offers.document and path in documents) or not (self._client.allows(link.url) and self._may_explore()):
                continue
            reply = self._send("GET", *link)
            before = len(offers.links), offers.document
            if _works(reply.record) and "html" not in reply.media_type:
                self._learn(reply, submits=False)
            if (len(offers.links), offers.document) != before:
                self._note(link, reply)

    def _unexplored(self) -> Iterator[Link]:
        while True:
            done = {route for route, count in self._served.items() if count >= self._urls_per_route}
            link = self._offers.take(done | self._user.left_out)
            if link is None or not self._may_explore():
                return
            if self._client.allows(link.url):
                yield link

    def _may_explore(self) -> bool:
        requests = MAX_REQUESTS * self._order.limit_factor
        seconds = EXPLORING_SECONDS * self._order.limit_factor
        has_room = len(self._explored) < requests and sum(self._explored) < seconds
        if self._urls_per_route and not has_room:
            self.note = f"further links were not followed after {requests} requests or {seconds:g} s"
        return has_room and bool(self._urls_per_route)

    def _read(self, link: Link) -> None:
        self._note(link, self._send("GET", link.url, link.route))

    def _note(self, request: Link | str, reply: Reply) -> None:
        self.sent.append(_Sent(self._user, request, reply.record))
        self._explored += [] if request in self._user.kept else [reply.record.seconds]
        if isinstance(request, Link):
            self._offers.note_request(request)
        if _works(reply.record):
            self._served[_route(request)] += 1
            self._learn(reply, submits=isinstance(request, Link))

    def _learn(self, reply: Reply, *, submits: bool = True) -> None:
        """Submit the forms of a page at once, while their tokens are valid."""
        forms = self._offers.learn(reply.url, reply.media_type, reply.body, date.today())
        if reply.record.status in (HTTPStatus.FOUND, HTTPStatus.SEE_OTHER):
            self._offers.add([PageLink(reply.url)])
        user = self._user
        for form in forms if submits and _works(reply.record) else ():
            if form.key in self.offered[user] or not self._client.allows(form.target):
                continue
            self.offered[user].add(form.key)
            is_new = form.key not in user.left_out and not self._served[form.key]
            if form.key in user.kept or (is_new and self._may_explore()):
                self._note(form.key, self._submit(form))

    def _submit(self, form: Form) -> Reply:
        body, media_type = form.encoded(typed_marker(secrets.choice), date.today())
        headers = {"Referer": form.page, "Origin": self._client.origin, "Content-Type": media_type}
        return self._send("POST", form.target, form.key, headers=headers, data=body)

    def _send(self, method: str, url: str, route: str, **keywords: Any) -> Reply:
        factor = self._order.limit_factor
        if self._seconds > FAILING_SECONDS * factor:
            raise _Stopped(f"some generated requests were left out after {FAILING_SECONDS * factor:g} s")
        began = time.monotonic()
        reply = self._client.send(method, url, route, factor, **keywords)
        self._seconds += time.monotonic() - began
        if reply.record.status == HTTPStatus.TOO_MANY_REQUESTS:
            # If the limit is not only that of this route, it may reject the load too.
            checks = [self._client.send("GET", *link, factor).record.status for link in self._user.starts[:1]]
            if checks in ([], [HTTPStatus.TOO_MANY_REQUESTS]):
                self.is_rate_limited = True
                raise _Stopped("no further request was generated, because the application limits their rate")
        return reply


def _route(request: Link | str) -> str:
    return request.route if isinstance(request, Link) else request


def _is_denied(record: ClientRecord) -> bool:
    location = record.shape.location if record.shape else ""
    return record.status in DENIALS or patterns.LOGIN in patterns.classify_location(location)


def _works(record: ClientRecord) -> bool:
    is_good = record.request_class == ANSWERED and (record.status or 0) < HTTPStatus.BAD_REQUEST
    return is_good and not _is_denied(record)
