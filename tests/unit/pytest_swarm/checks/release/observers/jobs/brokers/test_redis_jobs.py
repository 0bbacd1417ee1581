"""Jobs in the commands of MONITOR: recordings of real libraries, and the cases in which the model needs correcting."""

import gzip
import json
import uuid
from pathlib import Path

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_commands import Parser
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_jobs import RedisJobs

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


def replayed(recording, *, is_balanced=False):
    """Behind Docker's balancer, all clients have one host."""
    model, parser = RedisJobs(), Parser()
    lines = gzip.decompress(Path(__file__).with_name("monitored").joinpath(f"{recording}.txt.gz").read_bytes())
    if is_balanced:
        lines = lines.replace(b" [::1]:", b" 127.0.0.1:")
    for command in filter(None, map(parser.parse, lines.splitlines())):
        model.add(command)
    return model


@pytest.mark.parametrize("library", RECORDED)
def test_what_the_broker_shows_of_a_library(library):
    """A job succeeds, one raises, one has an unknown name, three run at once, and SIGTERM meets the last."""
    model = replayed(library)

    jobs = [job for job in model.jobs() if job.number == job.origin]
    assert [job.fate for job in jobs] == RECORDED[library].split()
    assert {(job.producer[:3], job.consumer[:5]) for job in jobs} == {("127", "[::1]")}
    assert all(client.startswith("[::1]") for client in model.consumers)


@pytest.mark.parametrize("library", RECORDED)
def test_a_shared_address_changes_no_fate(library):
    jobs = replayed(library, is_balanced=True).jobs()

    assert [job.fate for job in jobs if job.number == job.origin] == RECORDED[library].split()


@pytest.mark.parametrize(
    ("recording", "fates"),
    [
        # A success, a long backoff, a short one, a delayed job, one that postpones itself, and one that is not kept.
        ("bullmq-backoff", "finished retried retried finished unknown finished"),
        # Two successes, a long backoff, a short one, a retry at once, a job that is not kept, and a delayed one.
        ("rq-backoff", "finished finished retried retried returned finished finished"),
        # Three equal entries for three groups. The second group skips one and rejects one. The third has NOACK.
        ("stream-groups", "finished finished unknown finished running unknown finished failed unknown"),
    ],
)
def test_retries_delays_and_groups(recording, fates):
    assert [job.fate for job in replayed(recording).jobs() if job.number == job.origin] == fates.split()


class Server:
    """Each command takes a second, unless a `+` joins it to the one before. A client is `HOST` or `HOST:PORT`."""

    def __init__(self, script):
        self.model = RedisJobs()
        self.time = 0
        self.run(script)

    def run(self, script):
        for client, *words in map(str.split, script.split(";")):
            self.time += not client.startswith("+")
            address = client.lstrip("+") + ("" if ":" in client else ":1")
            line = f"+{self.time} [0 {address}] {' '.join(map(json.dumps, words))}"
            self.model.add(Parser().parse(line.encode()))

    @property
    def jobs(self):
        return [f"{job.fate} {job.consumer.removesuffix(':1')}".strip() for job in self.model.jobs()]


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


RELEASED = f"old BLMOVE q:wait q:active LEFT LEFT 9; web LPUSH q:wait {A}; old LREM q:active 1 {A}"


@pytest.mark.parametrize(
    ("script", "fate", "place", "is_delayed"),
    [
        (f"old ZADD q:archived 1 {A}", "unknown", "q:archived", False),
        (f"old ZADD q:archived 1 {A}; +old INCR q:failed", "failed", "q:archived", False),
        (f"old HSET job:{A} last_error boom; +old SADD q:x {A}", "failed", "q:x", False),
        (f"old HSET job:{A} error null; +old SADD q:x {A}", "finished", "q:x", False),
        (f"old SADD q:x {A}; old HSET job:{B} error boom", "finished", "q:x", False),
        (f"old ZADD q:done 1 {A}; +old INCR q:errors; +old SADD seen {A}", "finished", "q:done", False),
        (f"old ZRANGEBYSCORE q:x 0 9; old ZADD q:x 99 {A}", "unknown", "q:x", True),
        (f"old ZRANGEBYSCORE q:x 0 9; old ZADD q:x 99 {A}; +old HINCRBY stats failed 1", "retried", "q:x", False),
        (f"old RPUSH reply:{B} {A}", "finished", "", False),
        (f"web:2 ZADD deadlines 1 {A}", "finished", "", False),
    ],
)
def test_where_a_worker_leaves_a_job(script, fate, place, is_delayed):
    (job,) = Server(f"{RELEASED}; {script}").model.jobs()

    assert (job.fate, job.place, job.is_delayed) == (fate, place, is_delayed)


READ = "lb:5 XREADGROUP GROUP g me STREAMS s >"
POP = "lb:5 RPOP q"
MOVE = "lb:5 RPOPLPUSH q active"


@pytest.mark.parametrize(
    ("script", "fates"),
    [
        (f"{POP}; lb LPUSH q {A}; {POP}; lb:2 LPUSH q {A}", "unknown waiting"),
        (f"{POP}; lb LPUSH q {A}; {POP}; lb:5 LPUSH q {A}", "returned waiting"),
        (f"{MOVE}; lb LPUSH q sync; {MOVE}; lb:5 LREM active 1 sync; lb:2 LPUSH q sync", "finished waiting"),
        (f'{POP}; lb LPUSH q {{"task_id":"{A}","n":1}}; {POP}; lb:5 LPUSH q {{"task_id":"{A}"}}', "unknown waiting"),
        (f'{POP}; lb LPUSH q {{"jid":"{A}"}}; {POP}; lb:6 RPUSH q {{"jid":"{A}"}}', "returned waiting"),
        (f'{POP}; lb LPUSH q {{"class":"M"}}; {POP}; lb:6 RPUSH failed {{"payload":{{"class":"M"}}}}', "failed"),
        (f"{READ}; lb XADD s * user {A} n 1; {READ}; lb:2 XADD s * user {A} n 0", "unknown waiting"),
        (f"{READ}; lb XADD s * job_id {A} attempt 1; {READ}; lb:5 XADD s * job_id {A} attempt 2", "retried waiting"),
        (f"{READ}; lb XADD s MAXLEN ~ 9 77-1 k v; {READ}; lb:5 XACK s g 77-1", "finished"),
        (f"{READ}; lb XADD s 77-1 k v; {READ}; lb:5 XACKDEL s g ACKED IDS 1 77-1", "finished"),
        (f"{READ}; lb XADD s 77-1 k v; {READ}; lb:5 XNACK s g FAIL IDS 1 77-1 RETRYCOUNT 2", "returned"),
        (f"{READ}; lb XADD s * k v; lb:5 XREADGROUP GROUP g me STREAMS s 0", "waiting"),
        (f"{READ}; lb XADD s * k v; {READ}; lb:5 XADD audit * k v; lb:5 XACK s g 2000-0", "finished"),
    ],
)
def test_only_a_worker_puts_a_job_back_although_all_clients_share_a_host(script, fates):
    assert [job.fate for job in Server(script).model.jobs()] == fates.split()


@pytest.mark.parametrize("note", [f"SETEX status:{A} 60 queued", f"ZADD recent 1 {A}", f"HSET owners {A} ann"])
@pytest.mark.parametrize("is_blocked", [False, True])
def test_a_producer_that_notes_a_job_is_not_its_worker(note, is_blocked):
    server = Server(f"lb:5 {'BRPOPLPUSH q active 9' if is_blocked else 'RPOP q'}; lb LPUSH q {A}; lb:2 {note}")
    assert server.jobs == ["unknown lb:5" if is_blocked else "waiting"]

    server.run(f"{MOVE}; lb:5 LREM active 1 {A}")
    assert [(job.fate, job.consumer, job.place) for job in server.model.jobs()] == [("finished", "lb:5", "")]


@pytest.mark.parametrize(
    ("words", "name"), [('"FLUSHDB"', "flushdb"), ('"flushall" "ASYNC"', "flushall"), ('"PING"', None)]
)
def test_a_flush_is_read_although_it_has_no_arguments(words, name):
    command = Parser().parse(f"+1800000000.5 [1 10.0.1.7:40000] {words}".encode())

    assert (command and command.name) == name
