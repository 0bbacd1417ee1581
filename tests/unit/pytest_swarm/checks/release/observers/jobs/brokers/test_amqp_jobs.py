"""Jobs in the packets of RabbitMQ."""

import struct
import uuid

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.probe.amqp_frames import Frame, FrameStream, Segment, segment_of
from pytest_swarm.checks.release.observers.jobs.brokers.probe.amqp_jobs import AmqpJobs

WORKER = "10.0.0.5:40000"
CELERY = b"\x02idS\x00\x00\x00\x24" + str(uuid.UUID(int=1)).encode()


def deliver(jobs, tag, header=b"", key=b"mail"):
    payload = struct.pack("!HHBcQ?BB", 60, 60, 1, b"c", tag, False, 0, len(key)) + key
    for frame in (Frame(1, 1, payload), Frame(2, 1, header)):
        jobs.add(WORKER, frame, 1.0, is_from_client=False)


def settle(jobs, method, tag, bits=0):
    jobs.add(WORKER, Frame(1, 1, struct.pack("!HHQB", 60, method, tag, bits)), 2.0, is_from_client=True)


@pytest.mark.parametrize(
    ("method", "bits", "fates"),
    [
        (80, 0, "running finished"),
        (80, 1, "finished finished"),
        (90, 0, "running failed"),
        (90, 1, "running returned"),
        (120, 1, "failed failed"),
        (120, 2, "running returned"),
    ],
)
def test_an_acknowledgement_or_a_rejection_ends_a_job(method, bits, fates):
    jobs = AmqpJobs()
    deliver(jobs, 1)
    deliver(jobs, 2)
    deliver(jobs, 3, key=b"worker.heartbeat")
    settle(jobs, method, 2, bits)

    assert [job.fate for job in jobs.jobs()] == fates.split()


def test_celery_acknowledges_early_but_shows_a_retry_and_a_job_that_the_broker_takes_back():
    jobs = AmqpJobs()
    deliver(jobs, 1, CELERY + b"\x07retriesI\0\0\0\0")
    settle(jobs, 80, 1)
    assert [job.fate for job in jobs.jobs()] == ["unknown"]

    deliver(jobs, 2, CELERY + b"\x07retriesI\0\0\0\1")
    jobs.disconnect(WORKER, 3.0)
    assert [(job.origin, job.fate) for job in jobs.jobs()] == [(1, "retried"), (1, "returned")]


def test_frames_survive_a_late_start_a_split_a_retransmission_and_a_gap():
    frame = struct.pack("!BHI", 1, 1, 4) + b"data\xce"
    parts = [(90, b"of a body\xce"), (100, frame[:9]), (100, frame), (100, frame), (112, frame[:5]), (200, frame)]
    stream = FrameStream()

    counts = [len(list(stream.add(Segment(WORKER, True, start, data, False)))) for start, data in parts]

    assert counts == [0, 0, 1, 0, 0, 1]


def test_a_packet_names_its_client():
    packet = struct.pack("!B8xB2x8B", 0x45, 6, 10, 0, 0, 9, 10, 0, 0, 5)
    packet += struct.pack("!HHI4xBB6x", 5672, 40000, 7, 5 << 4, 1) + b"data"

    assert segment_of(packet, 5672) == Segment(WORKER, False, 7, b"data", True)
    assert segment_of(packet, 80) is None


def send(jobs, method, fields, client=WORKER):
    jobs.add(client, Frame(1, 1, struct.pack("!HH", 60, method) + fields), 1.0, is_from_client=method in (20, 70, 80))


DELIVERY = struct.pack("!Q?", 1, False) + b"\0\x04mail"
TAKINGS = {
    "consume": lambda no_ack: [(20, b"\0\0\x04mail\x01c" + bytes([2 * no_ack])), (60, b"\x01c" + DELIVERY)],
    "consume without a tag": lambda no_ack: [
        (20, b"\0\0\x04mail\0" + bytes([2 * no_ack])),
        (21, b"\x03amq"),
        (60, b"\x03amq" + DELIVERY),
    ],
    "get": lambda no_ack: [(70, b"\0\0\x04mail" + bytes([no_ack])), (71, DELIVERY)],
}


@pytest.mark.parametrize("taking", TAKINGS)
@pytest.mark.parametrize(("no_ack", "fate"), [(False, "returned"), (True, "unknown")])
def test_the_broker_takes_a_job_back_only_if_it_waits_for_an_acknowledgement(taking, no_ack, fate):
    jobs = AmqpJobs()
    deliver(jobs, 1)
    settle(jobs, 80, 1)
    for method, fields in TAKINGS[taking](no_ack):
        send(jobs, method, fields, "new:1")
    jobs.disconnect("new:1", 3.0)

    assert [job.fate for job in jobs.jobs()] == ["finished", fate]


def test_a_consumer_from_before_the_watch_is_not_taken_to_acknowledge_because_another_does():
    jobs = AmqpJobs()
    send(jobs, 60, b"\x01c" + DELIVERY, "old:1")
    jobs.disconnect("old:1", 2.0)
    deliver(jobs, 1)
    settle(jobs, 80, 1)

    assert [job.fate for job in jobs.jobs()] == ["unknown", "finished"]
