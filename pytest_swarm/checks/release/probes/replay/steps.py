"""Turns recorded exchanges into the steps of a replay: a few for each route, and their dependencies. Pure."""

from __future__ import annotations

import dataclasses
import functools
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from pytest_swarm.checks.release.probes.replay.bindings import IDEMPOTENCY_NAME, Bindings, Key, key_of, keys_in
from pytest_swarm.checks.release.probes.replay.fields import fields_of
from pytest_swarm.checks.release.probes.replay.issued import Issued, issued_by
from pytest_swarm.checks.release.probes.replay.selectors import route_operation
from pytest_swarm.checks.release.probes.replay.site_values import site_values
from pytest_swarm.runtime.secret_values import secret_values
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.crawl.addresses import route_query
from swarm_loadgen.ids import is_token
from swarm_loadgen.markers import MARKER
from swarm_loadgen.masking import MAX_BODY_BYTES, Mask, is_secret_name, printable, request_values
from swarm_loadgen.page_shape import has_password_field
from swarm_loadgen.placeholders import location_without_secrets
from swarm_loadgen.sent_secrets import named_values, parameters_of

MAX_ROUTES = 300
_STEPS_PER_ROUTE = 1.3
_MIN_STEPS = 120
"""The number of steps up to which a recording is replayed in full."""
_MAX_ROUTE_LENGTH = 120
_MIN_SECRET_LENGTH = 12  # a shorter value, such as the password "admin", may be an ordinary part of a path
ASSET_TYPE = re.compile(r"image/|font/|audio/|video/|text/css|text/event-stream|.*(?:javascript|wasm|font|manifest)")
_ASSET_PATH = re.compile(r"\.(?:m?js|css|map|ico|png|jpe?g|gif|svg|webp|woff2?|ttf|eot|webmanifest)$", re.IGNORECASE)
_HASH = re.compile(r"[0-9a-f]{32,}")
"""The hash that names a persisted query."""
_PASSWORD_FIELD = re.compile(r"pass(?:w|phrase|code|$)|pwd", re.IGNORECASE)
_SECRET_IF_RANDOM = re.compile(r"code|ticket|refresh|access|assertion|sig|.*(?:signature|verifier)", re.IGNORECASE)
_ANONYMOUS_HEADER = re.compile(r"cookie|[cx]srf|nonce|idempotency|^sec-", re.IGNORECASE)
"""The secret headers that visitors also send before they log in."""

Exchange = tuple[Request, Response]


@dataclasses.dataclass(frozen=True, eq=False, repr=False)
class ReplayStep:
    """One recorded request. `route` is its path and selectors as reports show them, without ids and secrets."""

    request: Request
    response: Response
    route: str
    markers: tuple[str, ...] = ()
    """The markers that this request is the first to send."""
    public: frozenset[str] = frozenset()
    """The values that the recording only sent back to the site, which need no masking."""
    idempotency_keys: tuple[str, ...] = ()
    """The idempotency keys that this write is the first to send."""

    @property
    def name(self) -> tuple[str, str]:
        return self.request.method, self.route

    @functools.cached_property
    def is_write(self) -> bool:
        return self.request.is_write

    @functools.cached_property
    def is_login(self) -> bool:
        return has_password(self.request)

    @functools.cached_property
    def issued(self) -> list[Issued]:
        return issued_by(self.request, self.response)

    @functools.cached_property
    def created(self) -> list[Issued]:
        """The issued ids. A write that only echoes an id, such as an update, has not created it."""
        ids = [value for value in self.issued if value.resource]
        echoed = set(keys_in(self.request, map(key_of, ids)))
        return [value for value in ids if key_of(value) not in echoed]


def is_asset(request: Request, response: Response) -> bool:
    """Whether the exchange is a script, style or image. Assets are not steps: see `asset_check.py`."""
    has_type = response.status // 100 == 2 and response.media_type not in ("", "application/octet-stream")
    is_file = ASSET_TYPE.match(response.media_type) or (not has_type and _ASSET_PATH.search(request.path))
    return request.method in ("GET", "HEAD") and bool(is_file)


def is_code(response: Response) -> bool:
    """Whether the response is a script or a stylesheet."""
    return response.status == 200 and any(kind in response.media_type for kind in ("javascript", "css"))


def has_password(request: Request) -> bool:
    return any(_PASSWORD_FIELD.search(field.name) and not field.is_in_path for field in fields_of(request))


def has_credentials(request: Request) -> bool:
    fields = (field for field in fields_of(request) if not field.is_in_path and len(field.value) >= _MIN_SECRET_LENGTH)
    return any(map(is_secret_name, [*dict(request.headers), *(field.name for field in fields)]))


def is_logged_in(exchanges: Iterable[Exchange]) -> bool:
    """Whether a request with credentials was accepted."""
    good = ((request, reply.body.decode("latin-1")) for request, reply in exchanges if 0 < reply.status < 400)
    accepted = [request for request, page in good if not has_password_field(page)]
    headers = (name for request in accepted for name, _ in request.headers if not _ANONYMOUS_HEADER.search(name))
    return any(map(is_secret_name, headers)) or any(map(has_password, accepted))


def secrets_of(*requests: Request) -> set[str]:
    """Return the cookies, credentials and tokens that the requests carry."""
    found: set[str] = set()
    for request in requests:
        headers = {name: value for name, value in request.headers if name.lower() != "referer"}
        found.update(request_values(headers, None, ""), _secret_fields(request))
    return found


def _secret_fields(request: Request) -> Iterator[str]:
    """Yield the passwords and tokens in the query and the body, recognised by their names."""
    text = request.body[:MAX_BODY_BYTES].decode(errors="replace")
    named = [(field.name, field.value) for field in fields_of(request) if not field.is_in_path]
    named += named_values(text)
    for name, value in named:
        if is_secret_name(name) or (_SECRET_IF_RANDOM.fullmatch(name) and is_token(value)):
            yield value
        else:  # it may be a URL with credentials
            yield from secret_values([("", value), *parameters_of(value)])


def mask_of(known: Iterable[str], requests: Iterable[Request]) -> Mask:
    """Return a mask of the secrets. It holds only its first values, so pass the most important requests first."""
    return Mask.of([*known, *(secret for request in requests for secret in secrets_of(request))])


def steps_of(exchanges: Sequence[Exchange]) -> tuple[list[ReplayStep], int]:
    """Return the steps to replay, and the number of routes beyond MAX_ROUTES."""
    steps = list(_all_steps(exchanges))
    routes = list(dict.fromkeys(step.name for step in steps))
    allowed = set(routes[:MAX_ROUTES])
    # A step that depends on a route beyond the limit sends the recorded value.
    steps = [step for step in steps if step.name in allowed]
    return with_dependencies(steps, _first_of_each(steps, len(allowed))), len(routes) - len(allowed)


def _all_steps(exchanges: Sequence[Exchange]) -> Iterator[ReplayStep]:
    secrets = secrets_of(*(request for request, _ in exchanges))
    # A path is not a secret, although headers and cookies repeat it.
    mask = Mask.of([secret for secret in secrets if len(secret) >= _MIN_SECRET_LENGTH and not secret.startswith("/")])
    visit = ((request_values({}, request.body, request.target), response.html) for request, response in exchanges)
    public = frozenset(site_values(visit) - secrets)
    seen: set[str] = set()
    namesakes: dict[str, dict[str, int]] = {}
    for request, response in exchanges:
        markers = set(MARKER.findall(request.target + request.body.decode("latin-1"))) - seen
        # A search for a marker creates nothing.
        new = tuple(sorted(markers)) if request.is_write else ()
        named = (*request.headers, *(field[:2] for field in fields_of(request))) if request.is_write else ()
        keys = {value for name, value in named if value and IDEMPOTENCY_NAME.search(name)} - seen
        seen.update(new, keys)
        # Different routes that look the same once they are masked and shortened get a number.
        shown = printable(route_of(request, mask))[:_MAX_ROUTE_LENGTH]
        numbers = namesakes.setdefault(shown, {})
        number = numbers.setdefault(f"{route_of(request, Mask())} {request.operation}", len(numbers) + 1)
        yield ReplayStep(request, response, shown if number == 1 else f"{shown} ({number})", new, public, tuple(keys))


def route_of(request: Request, mask: Mask) -> str:
    segments = ("*" if MARKER.search(segment) else segment for segment in mask(request.path).split("/"))
    route = "?".join(filter(None, [location_without_secrets("/".join(segments)), mask(route_query(request.target))]))
    return f"{route} {_HASH.sub('*', mask(route_operation(request)))}".strip()


def _first_of_each(steps: Sequence[ReplayStep], routes: int) -> set[ReplayStep]:
    """Keep as many repetitions of each route and status as fit the limit; at least one.

    Repetitions with other fields come first: they may be operations that are not recognised as routes.
    """
    seen: Counter[tuple[str, str, int]] = Counter()
    variants = set()
    ranks = {}
    for step in steps:
        seen[key := (*step.name, step.response.status)] += 1
        names = frozenset(field.name for field in fields_of(step.request) if not field.is_in_path)
        ranks[step] = ((key, names) in variants, seen[key], not step.is_write)
        variants.add((key, names))
    limit = max(_MIN_STEPS, round(_STEPS_PER_ROUTE * routes), len(seen))
    return set(sorted(steps, key=ranks.__getitem__)[:limit])


def with_dependencies(steps: Sequence[ReplayStep], kept: set[ReplayStep]) -> list[ReplayStep]:
    """Add the steps that issued the tokens and ids that the kept ones use."""
    issuers: dict[Key, list[int]] = {}
    everything = Bindings()
    for index, step in enumerate(steps):
        for issued in step.issued:
            issuers.setdefault(key_of(issued), []).append(index)
        everything.learn(step.issued, step.issued)
    needed = set(kept)
    for index in reversed(range(len(steps))):
        for key in everything.used_by(steps[index].request) if steps[index] in needed else ():
            earlier = [steps[issuer] for issuer in issuers[key] if issuer < index]
            if earlier and needed.isdisjoint(earlier):
                needed.add(earlier[0])
    return [step for step in steps if step in needed]
