"""Reads from the log of a proxy, or of another caller, why it got no response and from which upstream. Pure."""

from __future__ import annotations

import enum
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pytest_swarm.analysis.log_errors import readable

_MAX_SCANNED = 4000


class Failure(enum.Enum):
    """Each value matches the wordings of nginx, Go (Traefik and Caddy), HAProxy, Varnish and the C library.

    The first match wins.
    """

    NO_UPSTREAM = r"no live upstreams|no upstreams available|/<NOSRV> \S+ 503 |FetchError.*(?:unhealthy|No backend)"
    NO_NAME = (
        r"could not be resolved|dial tcp: lookup |ENOTFOUND|EAI_AGAIN|Name or service not known"
        r"|failure in name resolution|Name does not resolve"
    )
    NOT_CONNECTED = (
        r"(?:failed|timed out) \(.{0,60}\) while connecting to upstream|dial tcp | [Ss]C[-A-Z]{2} \d+/"
        r"|FetchError.*: fail|Connection refused|No route to host|Host is unreachable|ECONNREFUSED|EHOSTUNREACH"
    )
    NO_RESPONSE = r"upstream timed out|timeout awaiting response| sH[-A-Z]{2} \d+/|first byte timeout"
    CUT = (
        r'upstream prematurely closed|(?:^|error=|caused by: |\t)"?(?:unexpected )?EOF|server closed idle conn'
        r"| S[HD][-A-Z]{2} \d+/|FetchError.*(?:eof|EOF)|onnection reset by peer|ECONNRESET|RemoteDisconnected"
    )
    UNSTATED = r'" 50[24] \d+ .*@\w+" "\w+://|"DownstreamStatus":50[24]'
    """Traefik's access log has the address, but no reason."""


_PATTERNS = {failure: re.compile(failure.value) for failure in Failure}
_UPSTREAM = re.compile(
    r'(?:upstream: "\w+://|dial tcp |dial tcp: lookup |->(?=\d)|@\w+" "\w+://|"ServiceAddr":"'
    r"""|connecting to (?=[\w.-]+:\d)|\(host='|server at \""""
    r"|E(?:CONNREFUSED|HOSTUNREACH|NOTFOUND) |\*\d+ (?=\S+ could not be resolved))([\w.-]+)(?::(\d{1,5}))?"
)
_GROUP = re.compile(r'no live upstreams.*upstream: "\w+://([\w.-]+)|\] \S+ ([\w.-]+)/\S+ -?\d+/')
_COLOURS = re.compile(r"\x1b\[[0-9;]*m")
_REQUEST_DETAILS = re.compile(r', client: .*?(?=, upstream: |$)|, host: ".*|[,{] ?"request": ?\{.*|\?[^\s"]+')
_CADDY_MESSAGE = re.compile(r'"logger":"http\.log\.error[^"]*","msg":"([^"]*)')
_VARNISH_RECORD = re.compile(r"^ *(\d+) (FetchError|Timestamp) +b (?:\w+: (\d+\.\d+) )?(.*)", re.MULTILINE)


class UpstreamError(NamedTuple):
    time: float
    failure: Failure
    upstream: str = ""
    """An address or a name; empty if the line has neither."""
    line: str = ""
    """Not masked."""
    group: str = ""
    """nginx's upstream block or HAProxy's backend."""
    port: int = 0
    """The upstream's port; 0 if the line has none."""


def upstream_errors(log: Iterable[tuple[float, str]]) -> Iterator[UpstreamError]:
    for time, text in log:
        line = _COLOURS.sub("", text[:_MAX_SCANNED])
        # A client chooses its path and headers, so they are no evidence.
        message = without_request(line)
        failure = _first_match(message)
        if failure is not None:
            # Without an upstream, nginx names its group of servers, which is no service.
            upstream = None if failure is Failure.NO_UPSTREAM else _UPSTREAM.search(message)
            group = "".join(next(iter(_GROUP.findall(message)), ()))
            host, port = upstream.groups("0") if upstream else ("", "0")
            yield UpstreamError(time, failure, host, readable(line), group, int(port))


def failure_in(line: str) -> Failure | None:
    return _first_match(without_request(line))


def _first_match(message: str) -> Failure | None:
    return next((failure for failure, pattern in _PATTERNS.items() if pattern.search(message)), None)


def without_request(line: str) -> str:
    """Remove the request's headers and query, which are long and may be private."""
    caddy = _CADDY_MESSAGE.search(line)
    return _REQUEST_DETAILS.sub("", caddy[1].replace(r"\u003e", ">") if caddy else line)


def varnish_lines(records: str) -> Iterator[tuple[float, str]]:
    """Parse `varnishlog -g raw`. An error has the time of the next timestamp in its transaction."""
    errors: dict[str, str] = {}
    for transaction, tag, time, text in _VARNISH_RECORD.findall(records):
        if tag == "FetchError":
            errors[transaction] = f"{tag} {text}"
        elif time and transaction in errors:
            yield float(time), errors.pop(transaction)
