"""Each proxy's log says why a request failed, and at which upstream."""

from __future__ import annotations

import pytest

from pytest_swarm.analysis.causes.proxy_config import Routing, may_concern
from pytest_swarm.analysis.causes.upstream_errors import Failure, upstream_errors, varnish_lines, without_request

TASK = "10.0.1.5"
UPSTREAM = f', upstream: "http://{TASK}:8080/items?key=private"'


def nginx(message: str, upstream: str = UPSTREAM) -> str:
    request = 'client: 10.0.0.2, server: , request: "GET /items?key=private HTTP/1.1"'
    return f'2026/12/31 11:29:54 [error] 7#7: *31 {message}, {request}{upstream}, host: "web.test"'


def caddy(message: str) -> str:
    return (
        f'{{"level":"error","logger":"http.log.error","msg":"{message}","request":{{"headers":{{"A":["private"]}}}}}}'
    )


def traefik(status: int) -> str:
    return f'10.0.0.2 - - [date] "GET /?private HTTP/1.1" {status} 15 "-" "-" 92 "web@swarm" "http://{TASK}:8080" 1ms'


def haproxy(server: str, status: int, state: str) -> str:
    return f'10.0.0.2:4 [date] e e/{server} 0/0/-1/-1/0 {status} 217 - - {state} 1/1/0/0/0 0/0 "GET / HTTP/1.1"'


@pytest.mark.parametrize(
    ("line", "failure", "upstream"),
    [
        (nginx("connect() failed (111: Connection refused) while connecting to upstream"), "NOT_CONNECTED", TASK),
        (nginx("upstream timed out (110: Connection timed out) while connecting to upstream"), "NOT_CONNECTED", TASK),
        (nginx("upstream timed out (110: Connection timed out) while reading response header"), "NO_RESPONSE", TASK),
        (nginx("upstream prematurely closed connection while reading response header"), "CUT", TASK),
        (nginx("no live upstreams while connecting to upstream", ', upstream: "http://pool/"'), "NO_UPSTREAM", ""),
        (nginx("web could not be resolved (3: Host not found)", ""), "NO_NAME", "web"),
        (caddy(f"dial tcp {TASK}:8080: i/o timeout"), "NOT_CONNECTED", TASK),
        (caddy("dial tcp: lookup web on 127.0.0.11:53: no such host"), "NO_NAME", "web"),
        (caddy(rf"read tcp 10.0.1.9:4-\u003e{TASK}:8080: read: connection reset by peer"), "CUT", TASK),
        ("OSError: [Errno 113] Host is unreachable", "NOT_CONNECTED", ""),
        ("socket.gaierror: [Errno -2] Name does not resolve", "NO_NAME", ""),
        (caddy("EOF"), "CUT", ""),
        (caddy("no upstreams available"), "NO_UPSTREAM", ""),
        (traefik(504), "UNSTATED", TASK),
        ("DBG 502 Bad Gateway \x1b[36merror=\x1b[0mEOF", "CUT", ""),
        (haproxy("w1", 503, "sC--"), "NOT_CONNECTED", ""),
        (haproxy("w1", 502, "SH--"), "CUT", ""),
        (haproxy("w1", 504, "sH--"), "NO_RESPONSE", ""),
        (haproxy("<NOSRV>", 503, "SC--"), "NO_UPSTREAM", ""),
        ("FetchError backend default: fail errno 110 (Connection timed out)", "NOT_CONNECTED", ""),
        ("FetchError backend default: unhealthy", "NO_UPSTREAM", ""),
        ("Error 111 connecting to cache:6379. Connection refused.", "NOT_CONNECTED", "cache"),
        (f"connect ECONNREFUSED {TASK}:8080", "NOT_CONNECTED", TASK),
    ],
)
def test_a_line_has_a_reason_and_an_upstream(line: str, failure: str, upstream: str) -> None:
    (error,) = upstream_errors([(1.0, line)])

    assert (error.failure, error.upstream) == (Failure[failure], upstream)
    assert "private" not in without_request(line)


@pytest.mark.parametrize("line", [traefik(200), haproxy("w1", 503, "----"), '"GET /?q=ECONNRESET HTTP/1.1" 200'])
def test_a_response_of_the_service_is_no_upstream_error(line: str) -> None:
    assert not list(upstream_errors([(1.0, line)]))


def test_an_error_of_varnish_has_the_time_of_its_own_transaction() -> None:
    records = """\
         3 Timestamp      b Start: 10.000000 0.000000 0.000000
         3 FetchError     b backend default: unhealthy
         5 Timestamp      b Start: 11.000000 0.000000 0.000000
         3 Timestamp      b Beresp: 13.500000 3.500000 3.500000
         3 Timestamp      b Error: 13.600000 3.600000 0.100000
"""

    assert list(varnish_lines(records)) == [(13.5, "FetchError backend default: unhealthy")]


@pytest.mark.parametrize("line", [haproxy("w1", 503, "SC--"), nginx("no live upstreams", ', upstream: "http://e/"')])
@pytest.mark.parametrize("group", ["e", "other"])
def test_a_line_about_a_group_concerns_only_its_services(line: str, group: str) -> None:
    (error,) = upstream_errors([(1.0, line)])

    assert may_concern(error, Routing(groups=frozenset({group})), is_proxy=True, is_only_callee=False) is (group == "e")
