"""Which keep-alive connections of a draining task are closed, where, and which no longer delay its stop."""

import random

import pytest

from orchestrator.network.balancing.connections_rules import Activity
from orchestrator.network.balancing.keep_alive_rules import KeepAliveTracker, Segment

KEY = (bytes([10, 0, 0, 2]), 40000, 80)
GET = b"GET / HTTP/1.1\r\nHost: web\r\n\r\n"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nabcd"
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n0\r\n\r\n\r\n0\r\nA: b\r\n\r\n"
UPLOAD = b"POST / HTTP/1.1\r\nHost: web\r\nExpect: 100-continue\r\nContent-Length: 30\r\n\r\n"
UPGRADE = b"GET / HTTP/1.1\r\nHost: web\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"
TLS = b"\x17\x03\x03\x00\xc8" + bytes(200)
WINDOW_UPDATE = 2 * (b"\x17\x03\x03\x00\x1e" + bytes(30))
FRAME = b"\x81\x82abcdxy"


class Wire:
    """One connection, which has just got a response when the drain begins."""

    def __init__(self):
        self.now = 100.0
        self.tracker = KeepAliveTracker()
        self.tracker.add(KEY, Activity(last_data_sent=0.0, last_data_recv=0.01, last_ack_recv=0.0), self.now)
        self.sequence = {True: 2**32 - 10, False: 2**32 - 20}

    def send(self, data, is_from_client, after=0.0, offset=0):
        self.now += after
        start = (self.sequence[is_from_client] + offset) % 2**32
        self.sequence[is_from_client] = start + len(data)
        return self.tracker.record(Segment(KEY, is_from_client, start, data, self.now))

    def request(self, data=GET, after=0.05):
        assert not self.send(data, True, after)

    def respond(self, data=OK, after=0.01, offset=0):
        return self.send(data, False, after, offset)

    def repeat(self, request, response, pause, seconds=3.0):
        """Return whether the connection was ever to be closed."""
        end, closes = self.now + seconds, False
        while self.now < end:
            self.request(request, pause)
            closes |= self.respond(response)
        return closes

    def is_never_idle(self, after=0.0):
        return KEY in self.tracker.never_idle(self.now + after)


@pytest.fixture
def wire():
    return Wire()


@pytest.mark.parametrize(
    ("sent", "response"),
    [
        (GET, OK),
        (GET, CHUNKED),
        (GET, b"HTTP/1.1 304 Not Modified\r\nContent-Length: 4\r\n\r\n"),
        (GET, b"HTTP/1.1 103 Early Hints\r\n\r\n" + OK),
        (GET.replace(b"GET", b"HEAD"), OK[:-4]),
        (b"GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", OK),
        (GET * 3, OK + CHUNKED + OK),
        (GET * 2000, OK * 2000),
    ],
    ids=["length", "chunked", "304", "interim", "HEAD", "HTTP/1.0", "pipelined", "long pipeline"],
)
@pytest.mark.parametrize("seed", range(3))
def test_a_connection_is_closed_at_the_last_byte_of_its_last_response_and_no_earlier(wire, sent, response, seed):
    cuts = sorted(random.Random(seed).sample(range(1, len(response)), 3 * seed))
    wire.request(sent)

    closes = [wire.respond(response[a:b], after=7.0) for a, b in zip([0, *cuts], [*cuts, None], strict=True)]

    assert closes == [False] * len(cuts) + [True]


def test_a_body_after_an_interim_response_is_no_further_request(wire):
    wire.request(UPLOAD)
    assert not wire.respond(b"HTTP/1.1 100 Continue\r\n\r\n")
    wire.request(GET.ljust(30))

    assert wire.respond()


def test_a_request_that_is_pipelined_during_a_response_is_waited_for(wire):
    wire.request()
    wire.respond(OK[:-1])
    wire.request(GET[:3])

    assert not wire.respond(OK[-1:])
    wire.request(GET[3:])
    assert wire.respond()


@pytest.mark.parametrize(
    ("sent", "response"),
    [
        (GET, b"HTTP/1.1 200 OK\r\n\r\nuntil the close"),
        (GET, OK.replace(b"200 OK", b"401 Unauthorized")),
        (GET, b"the rest of an earlier response" + OK),
        (GET, OK + b"H"),
        (UPLOAD, OK),
        (UPGRADE, b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"),
        (b"GET /key\r\n", OK),
        (TLS, OK),
    ],
    ids=["no length", "authentication", "out of step", "surplus", "early", "upgrade", "other protocol", "TLS"],
)
def test_a_connection_that_is_still_in_use_stays_open(wire, sent, response):
    wire.request(sent)

    assert not wire.respond(response)


def test_a_response_before_the_end_of_the_requests_head_closes_nothing(wire):
    wire.request(GET[:-2])
    assert not wire.respond(OK[:20])
    wire.request(GET[-2:], after=0.0)

    assert not wire.respond(OK[20:])


def test_a_pipeline_that_began_unseen_is_not_cut_beside_pausing_clients(wire):
    wire.request()
    wire.respond(b"unseen", offset=100)

    assert not wire.repeat(GET, OK, 0.001, seconds=0.1)


def test_a_connection_that_no_response_lets_close_is_left_to_the_server(wire):
    assert not wire.repeat(GET, OK.replace(b"200 OK", b"401 Unauthorized"), 1.0, seconds=12.0)
    assert wire.is_never_idle()


@pytest.mark.parametrize("events", [0, 1], ids=["slow request", "stream"])
def test_the_first_further_request_on_an_encrypted_connection_gets_time_to_show_that_it_is_long(wire, events):
    wire.request(TLS, after=2.0)

    for _ in range(20):
        assert not any(wire.is_never_idle(after=tenth / 10) for tenth in range(10))
        wire.respond(TLS * events, after=1.0)


def test_a_series_of_long_requests_is_waited_for(wire):
    wire.request(TLS)
    wire.respond(TLS, after=20.0)
    wire.request(TLS)

    assert not wire.is_never_idle(after=2.0)


def test_a_response_to_an_unseen_request_closes_nothing(wire):
    assert not wire.respond()


def test_retransmitted_data_counts_once(wire):
    wire.request()
    wire.respond(OK[:-2])

    assert not wire.respond(OK[-4:-2], offset=-2)
    assert wire.respond(OK[-3:], offset=-1)


def test_after_unseen_data_only_the_next_response_can_close(wire):
    wire.request()
    wire.respond(OK[:-4])

    assert not wire.respond(b"abcd", offset=100)
    wire.request()
    assert wire.respond()


def test_a_client_that_never_pauses_is_left_to_the_server_after_the_observation(wire):
    assert not wire.repeat(GET, OK, 0.001, seconds=1.0)
    assert not wire.is_never_idle()
    assert not wire.repeat(GET, OK, 0.001, seconds=1.0)
    assert wire.is_never_idle()


def test_a_client_that_pauses_after_several_requests_is_closed(wire):
    wire.repeat(GET, OK, 0.001, seconds=0.2)

    assert wire.repeat(GET, OK, 1.0, seconds=1.0)


def test_one_delay_does_not_make_a_busy_client_a_pausing_one(wire):
    wire.repeat(GET, OK, 0.001)

    assert not wire.repeat(GET, OK, 4.0)


@pytest.mark.parametrize("can_close", [True, False])
def test_a_pausing_client_is_left_to_the_server_only_if_its_connection_cannot_be_closed(wire, can_close):
    wire.tracker.can_close = can_close

    assert wire.repeat(GET, OK, 1.0) is can_close
    assert wire.is_never_idle() is not can_close


@pytest.mark.parametrize(("sent", "pause"), [(TLS, 1.0), (TLS, 0.001), (GET, 0.001)])
def test_a_slow_request_or_a_stream_is_waited_for_on_a_connection_that_was_never_idle(wire, sent, pause):
    wire.repeat(sent, OK, pause)
    wire.request(sent, pause)

    assert wire.is_never_idle(after=0.05)
    assert not wire.is_never_idle(after=0.5)
    wire.respond(OK[:-2])
    wire.respond(OK[-2:-1], after=0.5)
    assert not wire.is_never_idle()


def test_a_long_silence_after_the_start_of_an_encrypted_response_is_waited_for(wire):
    wire.repeat(TLS, TLS, 0.2)

    assert not wire.is_never_idle(after=1.0)


@pytest.mark.parametrize(("sent", "is_other"), [(FRAME, True), (WINDOW_UPDATE, False)], ids=["WebSocket", "download"])
def test_messages_that_are_no_requests_keep_the_drain_timeout(wire, sent, is_other):
    wire.repeat(TLS, TLS, 0.2)

    assert not wire.repeat(sent, OK, 0.01)
    assert not wire.is_never_idle()
    assert wire.tracker.is_other_protocol(KEY) is is_other
