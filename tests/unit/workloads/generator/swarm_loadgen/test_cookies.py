"""A client that keeps cookies sends back those that a browser would."""

from __future__ import annotations

import socket

import pytest

from swarm_loadgen.http_client import Settings, SingleShotClient
from tests.unit.workloads.generator.swarm_loadgen.test_http_client import raw_server, read_until

pytestmark = pytest.mark.integration


def sent_back(*lines: str, host: str = "www.shop.example", own: str = "") -> str:
    """Return the Cookie header after one response for each Set-Cookie line. The host is only named, not looked up."""
    heads: list[str] = []

    def serve(connection: socket.socket) -> None:
        for line in (*lines, ""):
            heads.append(b"".join(read_until(connection, b"\r\n\r\n")).decode())
            connection.sendall(f"HTTP/1.1 204 \r\nSet-Cookie: {line}\r\n\r\n".encode())

    client = SingleShotClient("u", Settings(keep_alive=True, keeps_cookies=True))
    headers = {"Host": host, **({"cookie": own} if own else {})}
    with raw_server(serve) as port:
        for _ in range(len(lines) + 1):
            assert client.send("r", "127.0.0.1", port, path="/shop/cart?a=1", headers=headers).status == 204
        client.close()
    return next((line[8:] for line in heads[-1].split("\r\n") if line.lower().startswith("cookie: ")), "")


@pytest.mark.parametrize(
    ("attributes", "is_sent"),
    [
        ("HttpOnly; SameSite=Lax", True),
        ("Path=/shop", True),
        ("Path=/sho", False),
        ("Path=/admin", False),
        ("Domain=shop.example", True),
        ("Domain=other.example", False),
        ("Domain=127.0.0.1", False),
        ("Secure", False),
        ("Max-Age=0", False),
        ("Expires=Thu, 01 Jan 1970 00:00:00 GMT", False),
        ("Expires=Thu, 01 Jan 1970 00:00:00 GMT; Max-Age=600", True),
    ],
)
def test_attributes_decide(attributes: str, is_sent: bool) -> None:
    assert sent_back(f"sid=1; {attributes}") == ("sid=1" if is_sent else "")


@pytest.mark.parametrize("host", ["localhost:8080", "shop.localhost", "127.0.0.1:8080", "[::1]:8080"])
def test_the_loopback_is_secure(host: str) -> None:
    assert sent_back("sid=1; Secure", host=host) == "sid=1"


def test_localhost_is_a_domain() -> None:
    assert sent_back("sid=1; Domain=localhost", host="localhost:8080") == "sid=1"


def test_a_deleted_cookie_is_gone() -> None:
    assert sent_back("sid=1", 'theme="a b"', "sid=deleted; Max-Age=0") == 'theme="a b"'


@pytest.mark.parametrize(
    ("line", "header"),
    [
        ("sid=2; Domain=shop.example", "theme=dark; sid=2"),
        ("sid=deleted; Path=/; Max-Age=0", "theme=dark"),
        ("sid=2; Path=/admin", "sid=1; theme=dark"),
    ],
)
def test_the_user_s_cookies_begin_the_session(line: str, header: str) -> None:
    assert sent_back(line, own="sid=1; theme=dark") == header


def test_the_jar_is_bounded() -> None:
    many = "\r\nSet-Cookie: ".join(f"c{number}=1" for number in range(200))

    assert sent_back(many).count("=") == 180
    assert sent_back(f"large={'x' * 5000}") == ""
