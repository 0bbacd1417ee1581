"""Twins of a scripted application, which the real crawler visits without a socket."""

import contextlib
import copy
import dataclasses
import json
import threading
from types import SimpleNamespace as Fake

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.probes.crawl.twins import Twin, Twins
from pytest_swarm.checks.release.stages.swarm.site import SwarmSite
from pytest_swarm.stack.client.versions import CopyFailed
from swarm_loadgen.record import ClientRecord, Shape
from swarm_loadgen.sweep.messages import Order, Result

ORIGIN = "http://shop.test"


def links_to(*paths):
    return "".join(f'<a href="{path}">x</a>' for path in paths)


class ScriptedTwins:
    """`site.app` gets a request, and returns a status, a page, or JSON data. Each twin has a copy of `site.data`."""

    def __init__(self, site):
        self.site = site
        self.plans = []
        self.started = []
        self.requests = []
        self._lock = threading.Lock()

    @property
    def parts(self):
        return tuple(self.site.parts)

    def prepare(self):
        self.site.patch.setenv("LOCUST_SKIP_MONKEY_PATCH", "1")  # or the import lets gevent patch this whole process
        import locust  # noqa: F401 - it needs the main thread

    remember = Twins.remember

    @contextlib.contextmanager
    def running(self, state, instrument=None, *, is_first_deploy=False):
        from swarm_loadgen.crawl.crawler import Crawler

        self.started.append(state)
        if reason := self.site.twin_failure(state, self.started.count(state)):
            raise CopyFailed(reason, crashed="shop_web" * (reason == "exits"))
        twin = Fake(state=state, data=copy.deepcopy(self.site.data), number=self.started.count(state), users=0)
        twin.is_first_deploy = is_first_deploy

        def sign_in():
            twin.users += 1
            if self.site.app(Fake(method="GET", path="/", state=state, twin=twin, data=dict(twin.data))) == 502:
                return Fake(host=ORIGIN), []
            return Fake(host=ORIGIN), [Fake(request=Fake(method="GET", url=f"{ORIGIN}/", headers={}))]

        crawler = Crawler([sign_in], record=None)
        version = "old" if state.has_old_server else "new"
        site = SwarmSite(tasks={f"web{version}twin{state}{twin.number}": "web"})
        yield Twin(state, site, lambda order: self._alone(self._crawl, crawler, twin, order))
        self._alone(self.site.read_logs)

    def of_now(self):
        return contextlib.nullcontext(Fake(address="twin"))

    def beside(self, twin, old):
        return Fake(address="old", tasks={})

    def _alone(self, function, *arguments):
        """The twins share one clock, and one client."""
        with self._lock:
            return function(*arguments)

    def _crawl(self, crawler, twin, order):
        from swarm_loadgen.crawl import client, guest

        state = State.OLD_WEB if order.target and twin.state is State.NEW else twin.state

        def send(_, method, url, route, *__, **___):
            request = Fake(method=method, path=url.removeprefix(ORIGIN), state=state, twin=twin, data=twin.data)
            self.requests.append(request)
            return client.Reply(*self._respond(request, url, route))

        self.site.advance(1)
        self.site.patch.setattr(client.CrawlClient, "send", send)
        self.site.patch.setattr(guest.gevent, "sleep", self.site.advance)
        generated, note = crawler.crawl(Order.from_json(order.to_json()))
        result = Result(1, (), reached_limit=note, generated=generated, starts=crawler.starts, offered=crawler.offered)
        return Result.from_json(result.to_json())

    def _respond(self, request, url, route):
        result = self.site.app(request)
        status = result if isinstance(result, int) else 200
        if status >= 500:
            twin = request.twin
            version = "old" if twin.state.has_old_server else "new"
            self.site.write_line("web", version, "KeyError: 'total'", "twin", f"{twin.state}{twin.number}")
        path = route.partition(" ")[0].replace("{id}", "*")
        now = self.site.advance()
        record = ClientRecord(
            "", "", now - 0.01, 0.0, finished=now, path=path, method=request.method, status=status, shape=Shape()
        )
        record = dataclasses.replace(record, request_class="answered" if status < 400 else "http-error")
        if isinstance(result, int | str):
            return record, url, "text/html", result.encode() if isinstance(result, str) else b""
        return record, url, "application/json", json.dumps(result).encode()
