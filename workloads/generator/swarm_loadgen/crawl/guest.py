"""A user of a Locust file who runs its tasks once, and then sends generated requests with that session."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from datetime import date
from http import HTTPStatus
from typing import Any

import gevent

from swarm_loadgen import patterns
from swarm_loadgen.crawl import addresses, openapi
from swarm_loadgen.crawl.client import CrawlClient, Recording, Reply
from swarm_loadgen.crawl.elements import PageLink
from swarm_loadgen.crawl.offers import Link, Offers
from swarm_loadgen.markers import typed_marker
from swarm_loadgen.record import ANSWERED, DENIALS, ClientRecord
from swarm_loadgen.sweep.messages import Offer, Order
from swarm_loadgen.user_file.events import url_of

_MAX_SIGN_INS = 6
"""Enough for the judge to confirm a start that fails."""
_WAITING_SECONDS = 120
"""How long a user waits for rate limits, in all."""

SignIn = Callable[[], tuple[Any, Sequence[Any]]]
"""Runs the tasks of a new user. Returns that user, or None, and its successful responses."""


class Guest:
    client: CrawlClient  # set by a `sign_in` that succeeds

    def __init__(self, sign_in: SignIn, record: Recording, order: Order, codes: addresses.Codes) -> None:
        self.has_session = False
        self.is_rate_limited = False
        """Whether the application still limits all its requests, after the longest wait."""
        self.starts: list[Link] = []
        """What its tasks have read. The sweeps judge those routes."""
        self._sign_in = sign_in
        self._record = record
        self._order = order
        self._codes = codes
        self._sign_ins = 0
        self._waited = 0
        self._values = openapi.KnownValues()
        self._writes: Sequence[Any] = ()
        self._random = random.Random(0)

    def sign_in(self) -> bool:
        """Become a new user, and return whether that has worked."""
        while self._sign_ins < _MAX_SIGN_INS:
            self._sign_ins += 1
            user, responses = self._sign_in()
            if user is not None:
                return self._adopt(user, responses)
        return False

    def offers_of_writes(self) -> Offers:
        """Return what the responses to the writes of its tasks offer, and the home page."""
        offers = self._no_offers()
        for response in self._writes:
            media_type = str(response.headers.get("Content-Type"))
            offers.learn(url_of(response.request), media_type, response.content or b"", date.today())
        offers.forms.clear()  # their pages cannot be read again
        offers.add([PageLink(f"{self.client.origin}/")])
        return offers

    def read(self, url: str, route: str) -> Reply:
        return self.client.send("GET", url, route, self._order.limit_factor)

    def send(self, offer: Offer) -> Reply | None:
        """Send a request. A form's page is read first, for its token. Return None if that no longer has the form."""
        reply = self.read(offer.url, offer.route)
        if not offer.is_form:
            return reply
        forms = self._no_offers().learn(reply.url, reply.media_type, reply.body, date.today())
        alike = (form for form in forms if self._codes.collapse(form.key) == self._codes.collapse(offer.route))
        form = next((form for form in alike if self.client.allows(form.target)), None)
        if form is None:
            return None
        body, media_type = form.encoded(typed_marker(self._random.choice), date.today())
        headers = {"Referer": form.page, "Origin": self.client.origin, "Content-Type": media_type}
        return self.client.send("POST", form.target, offer.route, self._order.limit_factor, headers=headers, data=body)

    def recover(self, records: Sequence[ClientRecord]) -> bool:
        """If a refusal applies to its tasks too, wait or sign in again. Return whether to resend the requests."""
        if not (self.starts and any(is_denied(record) or _is_limited(record) for record in records)):
            return False
        usual = self._read_start()
        if not _is_limited(usual):
            return is_denied(usual) and self.sign_in()
        seconds = 1
        while _is_limited(usual) and self._waited + seconds <= _WAITING_SECONDS * self._order.limit_factor:
            gevent.sleep(seconds)
            self._waited += seconds
            seconds *= 2
            usual = self._read_start()
        self.is_rate_limited = _is_limited(usual) and not (self.sign_in() and works(self._read_start()))
        return not self.is_rate_limited

    def _no_offers(self) -> Offers:
        return Offers(self.client.origin, self._values, self._codes, gevent.idle)

    def _read_start(self) -> ClientRecord:
        return self.read(self.starts[0].url, self.starts[0].route).record

    def _adopt(self, user: Any, responses: Sequence[Any]) -> bool:
        origin = addresses.absolute(str(getattr(user, "host", "")), "/").rstrip("/")
        responses = [each for each in responses if addresses.is_same_origin(url_of(each.request), origin)]
        if not responses:
            return False
        client = getattr(user, "client", None)
        cookies = getattr(client, "cookiejar", None) or getattr(client, "cookies", None) or {}
        sent = [response.request for response in responses]
        self.client = CrawlClient(origin, cookies, sent, self._order.excluded, self._record)
        self._writes = [response for response in responses if response.request.method != "GET"]
        reads = (Link.of(url_of(request)) for request in sent if request.method == "GET")
        starts = {link.route: link for link in reads if addresses.page_address(link.url, origin)}
        allowed = (link for link in starts.values() if self.client.allows(link.url))
        self.starts = [link for link in allowed if works(self.read(link.url, link.route).record)] or self.starts
        self.has_session = True
        return True


def learn(offers: Offers, reply: Reply) -> None:
    if works(reply.record):
        offers.learn(reply.url, reply.media_type, reply.body, date.today())
        if reply.record.status in (HTTPStatus.FOUND, HTTPStatus.SEE_OTHER):
            offers.add([PageLink(reply.url)])


def is_denied(record: ClientRecord) -> bool:
    location = record.shape.location if record.shape else ""
    # A section such as /admin/auth/ looks like a login, and its forms lead back to it.
    is_at_login, leads_to_login = (
        patterns.LOGIN in patterns.classify_location(each) for each in (record.path, location)
    )
    return record.status in DENIALS or (leads_to_login and not is_at_login)


def works(record: ClientRecord) -> bool:
    is_good = record.request_class == ANSWERED and (record.status or 0) < HTTPStatus.BAD_REQUEST
    return is_good and not is_denied(record)


def _is_limited(record: ClientRecord) -> bool:
    return record.status == HTTPStatus.TOO_MANY_REQUESTS
