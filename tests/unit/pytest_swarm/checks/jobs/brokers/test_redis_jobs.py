"""Jobs in the commands of MONITOR: recordings of real libraries, and the cases in which the model needs correcting."""

import gzip
import json
import uuid
from pathlib import Path

import pytest

from pytest_swarm.checks.jobs.brokers.probe.redis_commands import Parser
from pytest_swarm.checks.jobs.brokers.probe.redis_jobs import RedisJobs

A, B = (str(uuid.UUID(int=number)) for number in (1, 2))
THREE = "finished finished finished"
RECORDED = {
    "rq": f"finished failed failed {THREE} finished",
    "bullmq": f"failed failed {THREE} finished",  # its first job has the id 1, like a wake-up call
    "dramatiq": f"finished retried finished {THREE} running",
    "arq": f"finished finished finished {THREE} returned",
    "sidekiq": "unknown retried retried unknown unknown unknown returned",
    "celery": "unknown " * 7,
    "celery-late": "unknown " * 7,
}


@pytest.mark.parametrize("library", RECORDED)
def test_what_the_broker_shows_of_a_library(library):
    """A job succeeds, one raises, one has an unknown name, three run at once, and SIGTERM meets the last."""
    model, parser = RedisJobs(), Parser()
    lines = gzip.decompress(Path(__file__).with_name("monitored").joinpath(f"{library}.txt.gz").read_bytes())
    for command in filter(None, map(parser.parse, lines.splitlines())):
        model.add(command)

    jobs = [job for job in model.jobs() if job.number == job.origin]
    assert [job.fate for job in jobs] == RECORDED[library].split()
    assert {(job.producer[:3], job.consumer[:5]) for job in jobs} == {("127", "[::1]")}
    assert all(client.startswith("[::1]") for client in model.consumers)


class Server:
    """Each command takes a second."""

    def __init__(self, script):
        self.model = RedisJobs()
        self.time = 0
        self.run(script)

    def run(self, script):
        for client, *words in map(str.split, script.split(";")):
            self.time += 1
            line = f"+{self.time} [0 {client}:1] {' '.join(map(json.dumps, words))}"
            self.model.add(Parser().parse(line.encode()))

    @property
    def jobs(self):
        return [f"{job.fate} {job.consumer[:-2]}".strip() for job in self.model.jobs()]


ONE_JOB = "old BRPOPLPUSH wait active 9; web LPUSH wait a; old LREM active 1 a"


@pytest.mark.parametrize(
    ("script", "jobs"),
    [
        ("web LPUSH feed a", []),
        (f"web BLPOP reply:{A} 9; old LPUSH reply:{A} a", []),
        ("old BRPOP q 9; new BRPOP q 9; web LPUSH q a b c", ["unknown old", "unknown new", "waiting"]),
        ("old BRPOP q 0.5; web LPUSH q a", ["waiting"]),
        ("old BRPOP q 9; web LPUSH q a; web LPUSH q a", ["unknown old", "waiting"]),
        (f"{ONE_JOB}; web LPUSH wait b; old RPOPLPUSH wait active", ["finished old", "running old"]),
        (
            f"{ONE_JOB}; web LPUSH wait b; old RPOPLPUSH wait active; new RPOPLPUSH active wait",
            ["finished old", "returned old"],
        ),
        ("web LPUSH wait a; old RPOPLPUSH wait archive", ["unknown old"]),
        (
            f'old BRPOP q 9; web LPUSH q {{"id":"{A}"}}; old LPUSH q {{"id":"{A}","attempts":1}}',
            ["retried old", "waiting"],
        ),
        (
            f'old BRPOP q 9; web LPUSH q {{"id":"{A}"}}; old LPUSH q {{"id":"{B}","parent_id":"{A}"}}',
            ["unknown old", "waiting"],
        ),
        (
            f"old BRPOP errors 9; web LPUSH errors {A}; old SADD wip:errors {A}; old SREM wip:errors {A}",
            ["finished old"],
        ),
        (
            f"web LPUSH q {A} {B}; old RPOP q 2; old SET result:{A} x; web DEL result:{A}; old SET result:{B} x",
            ["unknown old"] * 2,
        ),
        (
            "old XREADGROUP GROUP g me BLOCK 0 STREAMS s >; web XADD s * k a; web XADD s * k b;"
            "old XREADGROUP GROUP g me STREAMS s >; old XACK s g 3000-0",
            ["running old", "finished old"],
        ),
    ],
)
def test_the_fates_of_jobs(script, jobs):
    assert Server(script).jobs == jobs


def test_a_client_that_died_while_blocked_gets_no_job():
    server = Server(f"{ONE_JOB}; old BRPOPLPUSH wait active 0; web LPUSH wait b")
    assert server.jobs[-1] == "running old"

    server.model.correct((0, "wait"), ["b"], server.time)
    assert server.jobs[-1] == "waiting"

    server.run("new RPOPLPUSH wait active; new LREM active 1 b")
    assert server.jobs[-1] == "finished new"


def test_a_client_that_blocked_before_the_watch_shows_by_the_missing_element():
    server = Server("new RPOP q; web LPUSH q a")
    server.model.correct((0, "q"), [], server.time)

    assert server.jobs == ["unknown"]


def test_only_a_pop_with_a_timeout_may_be_unblocked():
    model = Server("old BRPOP q 400; new BRPOP q 0").model

    assert [model.expects_timeout(f"{name}:1") for name in ("old", "new", "web")] == [True, False, False]
