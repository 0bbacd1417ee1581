"""The CPU time of masking saved logs, by their size and by the number of secrets.

The logs are generated: a proxy's JSON, a Rails application, and a worker that logs JSON inside JSON. One line in ten
repeats a secret, and many secrets share their start, as the tokens and addresses of a load do.
"""

from __future__ import annotations

import base64
import gc
import json
import random
import statistics
import time
import urllib.parse
import uuid
from collections.abc import Sequence

import pytest

from pytest_swarm.cluster.logs.log_files import LogSource, RawLog, log_files
from tests.benchmarks.result_log import print_uncaptured

pytestmark = pytest.mark.benchmark

REPEATS = 5
SMALL = 500_000
LARGE = 5_000_000
FEW = 10
MANY = 1000
WITNESS = "Qz7"
"""Every secret ends with this."""
Costs = dict[tuple[int, int], float]
"""CPU seconds, by the bytes of the logs and the number of secrets."""


def secret(number: int, rng: random.Random) -> str:
    starts = (
        f"eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.{base64.urlsafe_b64encode(rng.randbytes(60)).decode()}",
        base64.b64encode(rng.randbytes(33)).decode(),
        rng.randbytes(16).hex(),
        f"user{number}@shop.example",
        f"Harbor&Lantern {number}/",
    )
    return starts[number % len(starts)] + WITNESS


def message(service: str, value: str, rng: random.Random) -> str:
    request = uuid.UUID(int=rng.getrandbits(128))
    ticket = rng.randrange(10_000)
    if service == "proxy":
        uri = f"/tickets/{ticket}?{urllib.parse.urlencode({'q': value, 'back': '/tickets/new'})}"
        sent = {"remote_ip": f"10.0.1.{ticket % 250}", "method": "GET", "uri": uri, "user_agent": "Mozilla/5.0 (X11)"}
        return json.dumps({"level": "info", "ts": 1.8e9 + rng.random(), "request": sent, "status": 200})
    if service == "worker":
        job = json.dumps({"job_class": "NotifyJob", "job_id": str(request), "arguments": [ticket, value]})
        return json.dumps({"level": "info", "msg": "performed", "job": job}).replace("&", r"\u0026")
    lines = (
        f'Parameters: {{"id"=>"{ticket}", "user"=>{{"note"=>"{value}"}}}}',
        f"\x1b[1m\x1b[36mTicket Load (0.4ms)\x1b[0m SELECT `tickets`.* FROM `tickets` WHERE `title` = '{value}'",
        f"Completed 200 OK in {ticket % 90}ms (Views: 4.1ms | ActiveRecord: 1.2ms | Allocations: {ticket}) {value}",
    )
    return f"I, [2026-01-01T10:00:00.{ticket:06} #7]  INFO -- : [{request}] {rng.choice(lines)}"


def generate(size: int, secrets: Sequence[str]) -> list[RawLog]:
    rng = random.Random(0)
    services = ("proxy", "web", "worker")
    logs = []
    for service in services:
        lines: list[str] = []
        room = size // len(services)
        while room > 0:
            value = rng.choice(secrets) if rng.random() < 0.1 else "printer is on fire"
            lines.append(f"2026-01-01T10:00:00.{len(lines):09}Z {message(service, value, rng)}")
            room -= len(lines[-1])
        spec = {"Name": service, "TaskTemplate": {"ContainerSpec": {"Image": f"{service}:1"}}}
        logs.append(RawLog(LogSource(service, f"{service}.1", f"tasks/{service}", spec), lines))
    return logs


def cpu_seconds(logs: Sequence[RawLog], secrets: Sequence[str]) -> float:
    """Time one masking, and check that it keeps every line and no secret."""
    gc.collect()
    started = time.process_time()
    files = log_files(logs, secrets)
    seconds = time.process_time() - started
    assert [text.count("\n") for text in files.values()] == [len(log.lines) for log in logs]
    assert not any(WITNESS in text for text in files.values())
    return seconds


@pytest.fixture(scope="module")
def costs(pytestconfig: pytest.Config) -> Costs:
    """The median of each size. The sizes alternate, so that a busy machine slows all alike."""
    rng = random.Random(0)
    secrets = [secret(number, rng) for number in range(MANY)]
    sizes = [(size, count) for count in (FEW, MANY) for size in (SMALL, LARGE)]
    runs = {(size, count): (generate(size, secrets[:count]), secrets[:count]) for size, count in sizes}
    rounds = [{size: cpu_seconds(*run) for size, run in runs.items()} for _ in range(REPEATS)]
    medians = {size: statistics.median(times[size] for times in rounds) for size in sizes}
    for (size, count), seconds in medians.items():
        print_uncaptured(pytestconfig, f"{size / 1e6:g} MB, {count:,} secrets: {seconds:.3f} s")
    return medians


def test_a_hundred_times_the_secrets_take_at_most_three_times_as_long(costs: Costs) -> None:
    assert costs[LARGE, MANY] / costs[LARGE, FEW] <= 3


@pytest.mark.parametrize("count", [FEW, MANY])
def test_ten_times_the_text_takes_at_most_twelve_times_as_long(costs: Costs, count: int) -> None:
    assert costs[LARGE, count] / costs[SMALL, count] <= 12
