"""Netlink messages and dumps. An interrupted dump is retried a limited number of times."""

import errno
import struct

import pytest

from orchestrator.network import netlink
from orchestrator.network.netlink import DONE, ERROR, INTERRUPTED, ROUTE, consistent_dump, parse_errno, split_messages

MULTI = 2
"""NLM_F_MULTI, which every message of a dump has."""


def encode(kind: int, flags: int, body: bytes) -> bytes:
    return struct.pack("=IHHII", 16 + len(body), kind, MULTI | flags, 1, 0) + body


def entry(flags: int = 0) -> bytes:
    return encode(20, flags, b"some")


def end(flags: int = 0, number: int = 0) -> bytes:
    return encode(DONE, flags, struct.pack("=i", -number))


class Kernel:
    """Responds to each request with the next dump, and repeats the last. A dump is a list of `recv` results."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, *dumps: list[bytes]) -> None:
        self.dumps = dumps
        self.requests = 0
        self.parts: list[bytes] = []
        monkeypatch.setattr(netlink, "open_socket", lambda protocol: self)
        monkeypatch.setattr(netlink, "MAX_BACKOFF_S", 0.0)

    def __enter__(self) -> "Kernel":
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def send(self, request: bytes) -> None:
        self.parts = list(self.dumps[min(self.requests, len(self.dumps) - 1)])
        self.requests += 1

    def recvmsg(self, size: int) -> tuple[bytes, list[object], int, None]:
        return self.parts.pop(0), [], 0, None


@pytest.mark.parametrize(
    "first",
    [[entry() + entry(INTERRUPTED), end()], [entry(), end(INTERRUPTED)]],
    ids=["an entry is marked", "only the end is"],
)
def test_interrupted_dump_is_retried(monkeypatch: pytest.MonkeyPatch, first: list[bytes]) -> None:
    kernel = Kernel(monkeypatch, first, [entry() + entry(), entry() + end()])

    assert consistent_dump(ROUTE, b"") == [b"some"] * 3
    assert kernel.requests == 2


def test_dump_that_is_always_interrupted_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    kernel = Kernel(monkeypatch, [end(INTERRUPTED)])

    with pytest.raises(OSError, match="changed during each of 30 listings"):
        consistent_dump(ROUTE, b"")
    assert kernel.requests == netlink.ATTEMPTS


@pytest.mark.parametrize("response", [encode(ERROR, 0, struct.pack("=i", -errno.EPERM)), end(number=errno.EPERM)])
def test_kernel_error_is_not_retried(monkeypatch: pytest.MonkeyPatch, response: bytes) -> None:
    kernel = Kernel(monkeypatch, [response])

    with pytest.raises(PermissionError, match="netlink: Operation not permitted"):
        consistent_dump(ROUTE, b"")
    assert kernel.requests == 1


def test_one_receive_may_hold_several_messages() -> None:
    assert list(split_messages(entry() + end())) == [(20, b"some"), (DONE, bytes(4))]


def test_errors_are_positive_numbers() -> None:
    assert parse_errno(struct.pack("=i", -2)) == 2
    assert parse_errno(struct.pack("=i", 0)) == 0
