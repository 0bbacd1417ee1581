"""Records a visit to the old version: the team's tests, a browser that explores the site, and single URLs."""

from __future__ import annotations

import dataclasses
import string
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from urllib.parse import quote, urljoin, urlsplit

from pytest_swarm.analysis.audits.release.replay import MAX_ASSETS
from pytest_swarm.checks.release.probes.replay import explorer
from pytest_swarm.checks.release.probes.replay.destructive import is_destructive
from pytest_swarm.checks.release.probes.replay.explorer.gate import PHASE_HEADER, Gate
from pytest_swarm.checks.release.probes.replay.explorer.login_form import ON_REAL_SITES
from pytest_swarm.checks.release.probes.replay.explorer.model import Skip
from pytest_swarm.checks.release.probes.replay.steps import Exchange, is_asset, is_code, secrets_of
from pytest_swarm.checks.release.stages.runner.suite import MAX_SECONDS, RunSuite, Suite, SuiteRun, run_suite
from pytest_swarm.measure.process import NOT_EXECUTABLE, NOT_FOUND
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.messages import MAX_BODY_BYTES, Request, Response
from pytest_swarm.stack.client.transport import Upstream, send
from swarm_loadgen.crawl.addresses import is_same_origin, target_of
from swarm_loadgen.masking import Mask
from swarm_loadgen.placeholders import location_without_secrets

MAX_EXCHANGES = 5000
_MAX_RECORDED_BYTES = 200 * 1024 * 1024
_MAX_REDIRECTS = 5


class NothingRecorded(ExpectedError):
    """The visit gave nothing to replay, so the release is not tested."""


class NoRequest(NothingRecorded):
    """The tests have run without sending a request, as in-process tests do."""

    def __init__(self, run: SuiteRun) -> None:
        super().__init__(why_silent(run))
        self.run = run


@dataclasses.dataclass(frozen=True)
class Sources:
    """The sources of requests to the old version. Several sources add up to one recording."""

    command: str = dataclasses.field(default="", repr=False)
    explore_seconds: float = 0.0
    """The time limit of the exploration; 0 for no exploration."""
    login: explorer.Login | None = None
    paths: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    start: str = dataclasses.field(default="/", repr=False)
    scope: explorer.Scope = explorer.Scope()
    old_folder: Path | None = None
    """Where the old version's tests are, if the current folder has the new version's."""
    has_visits: bool = False
    """Whether the user has named any of the `paths`."""
    on_request: Callable[[], None] | None = None
    """Called for each recorded request, once the command has started."""


class Recorder:
    """Collects the proxy's exchanges in memory, up to the limits."""

    def __init__(self, scope: explorer.Scope = explorer.Scope()) -> None:
        self.exchanges: list[Exchange] = []
        self.assets: dict[str, Request] = {}
        """The requests for scripts and styles, by path and query."""
        self.limits: dict[str, None] = {}
        """What was not recorded, in the order of occurrence."""
        self.scope = scope
        self.gate: Gate | None = None
        """The explorer's gate, which is set once the explorer starts."""
        self.is_explicit = False
        """Whether the user has named the current request, which then is a route whatever its type."""
        self.on_request: Callable[[], None] | None = None
        self._bytes = 0
        self._lock = threading.Lock()

    def screen(self, request: Request) -> Request | None:
        return gate(request) if (gate := self.gate) else request

    def __call__(self, request: Request, response: Response) -> None:
        if request.header(PHASE_HEADER):  # a guess at the login's path
            return
        with self._lock:
            if self.scope.excludes(request.target):
                self.limits["requests that match --exclude were not recorded"] = None
            elif is_asset(request, response) and not self.is_explicit:
                has_failed = response.status >= 500 and request.path.endswith((".js", ".mjs", ".css"))
                if (is_code(response) or has_failed) and request.target not in self.assets:
                    self._add_asset(request)
            elif len(request.body) > MAX_BODY_BYTES:
                self.limits[f"requests with a body of more than {MAX_BODY_BYTES // 2**20} MB were not recorded"] = None
            elif len(self.exchanges) >= MAX_EXCHANGES or self._bytes > _MAX_RECORDED_BYTES:
                self.limits[f"only the first {len(self.exchanges)} requests were recorded"] = None
            else:
                self._bytes += len(request.body) + len(response.body)
                self.exchanges.append((request, response))
                if self.on_request:
                    self.on_request()

    def _add_asset(self, request: Request) -> None:
        if len(self.assets) < MAX_ASSETS:
            self.assets[request.target] = request
        else:
            self.limits[f"only the first {MAX_ASSETS} scripts and stylesheets were recorded"] = None


def visit(
    sources: Sources, base_url: str, recorder: Recorder, progress: Progress, run_tests: RunSuite = run_suite
) -> SuiteRun | None:
    """Let each source send its requests to the proxy, and return the results of the tests. Raises NothingRecorded."""
    recorder.scope = sources.scope
    recorder.is_explicit = True
    for path in sources.paths:
        _get(base_url, path, recorder)
    recorder.is_explicit = False
    run = None
    if sources.command:
        progress.clear()
        run = _run_tests(sources, base_url, recorder, run_tests)
    if sources.explore_seconds:
        _explore(sources, base_url, recorder, progress.update)
    return run


def _get(base_url: str, path: str, recorder: Recorder) -> None:
    """Request a path, and follow its redirects within the site."""
    proxy = urlsplit(base_url)
    url = base_url + path
    headers = (("Host", proxy.netloc), ("User-Agent", "swarm-rollout"))
    for _ in range(_MAX_REDIRECTS):
        response = send(Upstream("127.0.0.1", proxy.port or 0), Request("GET", target_of(url), headers=headers))
        if response.status // 100 != 3 or not (location := response.header("location")):
            return
        try:
            url = urljoin(url, quote(location, safe=string.punctuation, encoding="latin-1")).partition("#")[0]
        except ValueError:
            break
        following = Request("GET", target_of(url))
        if not is_same_origin(url, base_url) or is_destructive(following) or recorder.scope.excludes(following.target):
            break
    recorder.limits[f"the redirect from {location_without_secrets(path)} was not followed to its end"] = None


def _run_tests(sources: Sources, base_url: str, recorder: Recorder, run_tests: RunSuite) -> SuiteRun:
    recorder.on_request = sources.on_request
    before = len(recorder.exchanges)
    run = run_tests(Suite(sources.command, sources.old_folder), base_url)
    if len(recorder.exchanges) == before:
        raise NoRequest(run)
    if run.status is None:
        recorder.limits[f"the tests were ended after {MAX_SECONDS:g} s"] = None
    elif run.status:
        failure = f"the tests failed on the old version (exit status {run.status})"
        recorder.limits[f"{failure}, so routes may be missing"] = None
    return run


def why_silent(run: SuiteRun) -> Message:
    """Explain a run that has sent no request."""
    if run.status in (NOT_FOUND, NOT_EXECUTABLE):
        advice = "a program is missing or not executable; if it is in a service's image, use `skew --run-in SERVICE`"
    elif run.status == 0:
        advice = "make it use $BASE_URL, because it may have tested another server, or returned a cached result"
    else:
        advice = (
            "see its output; it must use $BASE_URL, and it finds services by name only with `skew --run-in SERVICE`"
        )
    end = "did not end in time" if run.status is None else f"exited with {run.status}"
    return Message("the command of {name.tests} sent no request, and {end}: {advice}", end=end, advice=advice)


def _explore(sources: Sources, base_url: str, recorder: Recorder, progress: Callable[[str], None]) -> None:
    seconds = sources.explore_seconds
    began = time.monotonic()
    # The gate stays until the proxy closes: a request of the browser may still be on its way.
    gate = recorder.gate = Gate(sources.scope, sources.login, sources.start)
    found = explorer.explore(base_url, sources.start, sources.login, sources.scope, seconds, progress)
    if found.login_failure:
        reason = Mask.of(secrets_of(*(request for request, _ in recorder.exchanges)))(found.login_failure)
        if gate.has_blocked_login and not sources.scope.allow_writes:
            reason = f"a request of the login was blocked: {ON_REAL_SITES}"
        raise NothingRecorded(Message("{name.login} failed: {reason}", reason=reason))
    if found.failures:
        recorder.limits[f"the browser failed in {found.failures} of its steps, so routes may be missing"] = None
    if not found.is_complete and time.monotonic() - began >= seconds:
        recorder.limits[f"the exploration reached its limit of {seconds:g} s: --explore-time raises it"] = None
    if skipped := Counter(found.skipped) + Counter([*gate.skipped.values()]):
        counts = ", ".join(f"{reason} ({skipped[reason]})" for reason in Skip if reason in skipped)
        advice = "; --include follows such links" if Skip.NOT_PLAIN in skipped else ""
        pages = "1 page" if found.pages == 1 else f"{found.pages} pages"
        recorder.limits[f"the explorer opened {pages}, and skipped {counts}{advice}"] = None
