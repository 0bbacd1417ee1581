"""Which responses of a draining task announce the close, and which connections no longer delay its stop."""

import random

import pytest
from msgspec.structs import replace

from orchestrator.network.balancing.connections_rules import Activity
from orchestrator.network.balancing.keep_alive_rules import KeepAliveTracker
from orchestrator.network.balancing.segment_rules import Segment

KEY = (bytes([10, 0, 0, 2]), 40000, 80)
RESPONDED = Activity(last_data_sent=0.0, last_data_recv=0.01, last_ack_recv=0.0)
PROCESSING = Activity(last_data_sent=0.5, last_data_recv=0.01, last_ack_recv=0.01)
GET = b"GET / HTTP/1.1\r\nHost: web\r\n\r\n"
DATE = b"Date: Sun, 10 Jan 2027 10:00:00 GMT"
CLOSE = b"Connection: close"
OK = b"HTTP/1.1 200 OK\r\n%s\r\nContent-Length: 4\r\n\r\nabcd" % DATE
BARE = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nabcd"
CHUNKED = b"HTTP/1.1 200 OK\r\n%s\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n0\r\n\r\n\r\n0\r\nA: b\r\n\r\n" % DATE
UPLOAD = b"POST / HTTP/1.1\r\nHost: web\r\nExpect: 100-continue\r\nContent-Length: 30\r\n\r\n"
UPGRADE = b"GET / HTTP/1.1\r\nHost: web\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"
TLS = b"\x17\x03\x03\x00\xc8" + bytes(200)
WINDOW_UPDATE = 2 * (b"\x17\x03\x03\x00\x1e" + bytes(30))
FRAME = b"\x81\x82abcdxy"


def announced(response):
    return response.replace(DATE, CLOSE.ljust(len(DATE)), 1)


def head_for(body, *lines):
    return b"\r\n".join([b"HTTP/1.1 200 OK", *lines, b"Content-Length: %d" % len(body), b"", b""])


class Wire:
    """One connection. By default, it has just got a response when the drain begins."""

    def __init__(self, activity=RESPONDED, tracker=None, key=KEY):
        self.now, self.key = 100.0, key
        self.tracker = tracker or KeepAliveTracker()
        self.tracker.add(key, activity, self.now)
        self.sequence = {True: 2**32 - 10, False: 2**32 - 20}

    def segment(self, data, is_from_client, offset=0, unacknowledged=0):
        start = self.sequence[is_from_client] + offset
        self.sequence[is_from_client] = start + len(data)
        acknowledged = self.sequence[not is_from_client] - unacknowledged
        return Segment(self.key, is_from_client, start % 2**32, acknowledged % 2**32, data, self.now)

    def request(self, data=GET, after=0.05, **position):
        self.now += after
        assert self.tracker.record(self.segment(data, True, **position)) == data

    def respond(self, data=OK, after=0.01, offset=0):
        """Return what the client gets."""
        self.now += after
        return self.tracker.record(self.segment(data, False, offset))

    def repeat(self, request, response, pause, seconds=3.0):
        """Return whether any response was changed."""
        end, is_changed = self.now + seconds, False
        while self.now < end:
            self.request(request, pause)
            is_changed |= self.respond(response) != response
        return is_changed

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
        (GET, b"HTTP/1.1 304 Not Modified\r\n%s\r\nContent-Length: 4\r\n\r\n" % DATE),
        (GET, b"HTTP/1.1 103 Early Hints\r\nLink: </style.css>; rel=preload\r\n\r\n" + OK),
        (GET.replace(b"GET", b"HEAD"), OK[:-4]),
        (b"GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", OK),
        (UPGRADE, OK),
    ],
    ids=["length", "chunked", "304", "interim", "HEAD", "HTTP/1.0", "declined upgrade"],
)
@pytest.mark.parametrize("pause", [0.0, 1.0])
def test_each_response_announces_the_close_whether_or_not_its_client_pauses(wire, sent, response, pause):
    for _ in range(2):
        wire.request(sent, pause)
        assert wire.respond(response) == announced(response)
    assert wire.tracker.announced == {KEY}


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ([DATE, b"connection:Keep-Alive"], [DATE, b"connection:close     "]),
        ([b"Connection: keep-alive", b"Keep-Alive: timeout=5"], [CLOSE + b"     ", CLOSE + b"    "]),
        ([b"Connection: X-Hop, keep-alive", b"X-Hop: 1"], [b"Connection: X-Hop, close     ", b"X-Hop: 1"]),
        ([b"Connection: Upgrade", DATE], [b"Connection: Upgrade", announced(DATE)]),
        ([DATE, CLOSE], None),
        ([b"Date: 0", b"X-Date: Sun, 10 Jan 2027", b"Proxy-Connection: keep-alive"], None),
    ],
    ids=["option", "both lines", "further option", "other option", "by the server", "no line"],
)
def test_only_lines_that_no_application_needs_are_overwritten(wire, lines, expected):
    wire.request()

    assert wire.respond(head_for(OK, *lines) + OK) == head_for(OK, *expected or lines) + OK
    assert bool(wire.tracker.announced) is bool(expected)


def test_a_head_that_is_written_line_by_line_announces_the_close(wire):
    wire.request()

    assert b"".join(map(wire.respond, OK.splitlines(keepends=True))) == announced(OK)


def random_response(draw):
    """A head, and a body that looks like responses."""
    body = b"".join(draw.choices([OK, CHUNKED, b"Connection: keep-alive\r\n", b"\r\n", b"x" * 50], k=draw.randrange(6)))
    lines = draw.sample([DATE, b"Connection: keep-alive", b"Keep-Alive: timeout=5", b"X-A: b"], draw.randrange(5))
    if not body or draw.random() < 0.5:
        return head_for(body, *lines), body
    head = head_for(b"", *lines).replace(b"Content-Length: 0", b"Transfer-Encoding: chunked")
    return head, b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body)


def random_spans(draw, data):
    """Cut the data, often where a response seems to begin, and repeat spans of what was sent so far."""
    cuts = {at for at in range(1, len(data)) if draw.random() < (0.7 if data.startswith(b"HTTP", at) else 0.01)}
    for start, end in zip([0, *sorted(cuts)], [*sorted(cuts), len(data)], strict=True):
        yield draw.choice([start, start, draw.randint(0, start)]), end
        while draw.random() < 0.4:
            yield tuple(sorted(draw.sample(range(end + 1), 2)))


@pytest.mark.integration
def test_split_and_repeated_segments_change_no_body_and_no_byte_twice():
    changed_heads = 0
    for seed in range(300):
        draw, wire = random.Random(seed), Wire()
        for _ in range(3):
            head, body = random_response(draw)
            wire.request()
            whole, received = wire.segment(head + body, False), {}
            for start, end in random_spans(draw, whole.data):
                part = replace(whole, sequence=(whole.sequence + start) % 2**32, data=whole.data[start:end])
                for at, byte in zip(range(start, end), wire.tracker.record(part), strict=True):
                    assert received.setdefault(at, byte) == byte, seed
            response = bytes(received[at] for at in range(len(whole.data)))
            assert response[len(head) :] == body, seed
            for before, after in zip(head.split(b"\r\n"), response[: len(head)].split(b"\r\n"), strict=True):
                assert after in (before, CLOSE.ljust(len(before))), seed
            changed_heads += not response.startswith(head)
    assert changed_heads > 500


@pytest.mark.parametrize(
    "activity",
    [RESPONDED, replace(RESPONDED, last_data_recv=0.0), replace(RESPONDED, has_pending_data=True)],
    ids=["after its head", "in the same tick", "unacknowledged"],
)
def test_a_body_that_is_in_transit_when_the_drain_begins_is_unchanged(wire, activity):
    wire.request()
    download = Wire(activity, wire.tracker, (KEY[0], 40001, 80))

    assert download.respond() == OK


@pytest.mark.parametrize(("port", "expected"), [(80, announced(OK)), (81, OK)])
def test_a_request_from_before_the_drain_gets_the_announcement_at_a_port_that_serves_http(wire, port, expected):
    wire.request()
    slow = Wire(PROCESSING, wire.tracker, (KEY[0], 40001, port))

    assert slow.respond() == expected


def test_a_body_after_an_interim_response_is_no_further_request(wire):
    wire.request(UPLOAD)
    wire.respond(b"HTTP/1.1 100 Continue\r\n\r\n")
    wire.request(GET.ljust(30))

    assert wire.respond() == announced(OK)


def test_an_upload_with_a_lost_segment_gets_the_announcement(wire):
    wire.request(UPLOAD)
    wire.request(bytes(10), offset=20)

    assert wire.respond() == announced(OK)


@pytest.mark.parametrize(
    ("sent", "response"),
    [
        (GET, OK.replace(b"200 OK", b"401 Unauthorized")),
        (GET, b"the rest of an earlier response" + OK),
        (GET * 2, OK),
        (UPLOAD, OK),
        (GET[:-2], OK),
        (UPGRADE, b"HTTP/1.1 101 Switching Protocols\r\n%s\r\nConnection: upgrade\r\nUpgrade: a\r\n\r\n" % DATE),
        (b"GET /key\r\n", OK),
        (b"FETCH key\r\n", OK),
        (TLS, OK),
    ],
    ids=["authentication", "out of step", "pipeline", "early", "before the head", "upgrade", "no head", "other", "TLS"],
)
def test_a_response_on_a_connection_that_is_still_in_use_is_unchanged(wire, sent, response):
    wire.request(sent)

    assert wire.respond(response) == response


def test_nothing_changes_after_an_upgrade(wire):
    wire.request(UPGRADE)
    wire.respond(b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: tunnel\r\n\r\n")

    assert not wire.repeat(GET, OK, 0.1)


def test_a_request_that_is_pipelined_during_a_response_changes_neither_that_nor_later_ones(wire):
    wire.request()
    wire.respond(head_for(OK))
    wire.request()

    assert wire.respond(OK) == OK
    assert not wire.repeat(GET, OK, 0.1)
    assert wire.is_never_idle()


def test_a_request_that_was_sent_before_the_latest_data_arrived_begins_no_exchange(wire):
    wire.respond(head_for(OK))
    wire.request(unacknowledged=10)

    assert wire.respond(OK) == OK


def test_after_unseen_data_only_the_next_response_is_changed(wire):
    wire.request()

    assert wire.respond(OK, offset=100) == OK
    wire.request()
    assert wire.respond() == announced(OK)


def test_a_download_is_unchanged_where_its_sequence_numbers_repeat(wire):
    wire.request()
    wire.respond()
    for _ in range(4):
        wire.respond(b"x", offset=2**30 - 1)

    assert wire.respond(bytes(len(OK)), offset=-len(OK)) == bytes(len(OK))


@pytest.mark.parametrize("response", [BARE, OK, OK.replace(b"200 OK", b"401 No")], ids=["no line", "ignored", "401"])
@pytest.mark.parametrize("pause", [0.001, 0.5])
def test_a_connection_that_outlasts_its_responses_is_left_to_the_server(wire, response, pause):
    wire.repeat(GET, response, pause, seconds=1.0)
    assert not wire.is_never_idle()

    wire.repeat(GET, response, pause, seconds=1.5)
    assert wire.is_never_idle()


def test_a_request_whose_response_can_announce_the_close_is_waited_for(wire):
    wire.request(after=2.0)
    wire.respond(BARE, after=1.0)
    wire.request(after=1.0)

    assert not wire.is_never_idle(after=0.5)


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
