"""Log chunks are assembled into complete, annotated and framed lines."""

import itertools
import struct

from hypothesis import given
from hypothesis import strategies as st

from orchestrator.api.log_stream import MAX_LINE_BYTES, LogFormat, LogStream, context_details
from orchestrator.model.session import LogFrame

FRAMED = LogFormat(multiplexed=True, details=False, timestamps=False)
RAW = LogFormat(multiplexed=False, details=False, timestamps=False)


def unframe(data: bytes) -> list[tuple[int, bytes]]:
    frames = []
    while data:
        stream, length = struct.unpack(">BxxxI", data[:8])
        frames.append((stream, data[8 : 8 + length]))
        data = data[8 + length :]
    return frames


def opened(log_format: LogFormat, details: str = "", *, annotated: bool = False) -> LogStream:
    stream = LogStream(log_format)
    stream.open(0, details, annotated=annotated)
    return stream


def test_log_driver_details_are_merged() -> None:
    log_format = LogFormat(multiplexed=False, details=True, timestamps=True)
    stream = opened(log_format, "task=1", annotated=True)
    assert stream.feed(LogFrame(0, 1, "T a=b hello there\n")) == b"T task=1,a=b hello there\n"
    assert stream.feed(LogFrame(0, 1, "T  hello\n")) == b"T task=1 hello\n"


def test_one_frame_per_line_regardless_of_chunking() -> None:
    stream = opened(FRAMED)
    assert stream.feed(LogFrame(0, 1, "he")) == b""
    assert unframe(stream.feed(LogFrame(0, 1, "llo\nwor"))) == [(1, b"hello\n")]
    assert unframe(stream.feed(LogFrame(0, 2, "oops\n"))) == [(2, b"oops\n")]
    assert unframe(stream.feed(LogFrame(0, 1, "ld", end=True))) == [(1, b"world")]


def test_details_come_first_or_after_the_timestamp() -> None:
    details = context_details("n", "s", "t")
    assert details == "com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t"
    plain = opened(LogFormat(multiplexed=False, details=True, timestamps=False), details)
    assert plain.feed(LogFrame(0, 1, "a b\n")) == f"{details} a b\n".encode()
    stamped = opened(LogFormat(multiplexed=False, details=True, timestamps=True), details)
    assert (
        stamped.feed(LogFrame(0, 1, "2026-11-23T18:50:31Z a b\n")) == f"2026-11-23T18:50:31Z {details} a b\n".encode()
    )


def test_frames_of_an_unknown_request_are_dropped() -> None:
    assert opened(RAW).feed(LogFrame(7, 1, "x\n")) == b""


def test_overlong_line_is_split() -> None:
    stream = opened(FRAMED)
    (frame,) = unframe(stream.feed(LogFrame(0, 1, "x" * (MAX_LINE_BYTES + 5))))
    assert len(frame[1]) == MAX_LINE_BYTES


INCOMPLETE = (
    b"Error grabbing logs: rpc error: code = Unknown desc = warning: incomplete log stream. some logs could not be "
    b"retrieved for the following reasons: node n2 is not available, task t1: no reading\n"
)


def test_missing_logs_are_reported_once_at_the_end() -> None:
    for log_format in (FRAMED, RAW):
        stream = opened(log_format)
        stream.open(1, "")
        for number, error in (
            (0, "node n2 is not available"),
            (1, "node n2 is not available"),
            (1, "task t1: no\nreading"),
        ):
            assert stream.feed(LogFrame(number, end=True, error=error)) == b""
        sent = stream.close()
        assert sent == INCOMPLETE if log_format is RAW else unframe(sent) == [(3, INCOMPLETE)]


def test_complete_logs_have_no_trailer() -> None:
    stream = opened(FRAMED)
    stream.feed(LogFrame(0, 1, "x\n", end=True))
    assert stream.close() == b""


@given(st.binary(max_size=400), st.lists(st.integers(0, 400), max_size=6))
def test_no_byte_is_lost_or_changed(data: bytes, cuts: list[int]) -> None:
    stream = opened(RAW)
    edges = sorted({0, len(data), *(cut for cut in cuts if cut < len(data))})
    sent = b""
    for start, end in itertools.pairwise(edges):
        sent += stream.feed(LogFrame(0, 1, data[start:end].decode("latin-1")))
    assert sent + stream.feed(LogFrame(0, end=True)) == data
