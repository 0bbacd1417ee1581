"""The duration and the losses of changes under keep-alive clients, with no label. README.md has the method."""

from __future__ import annotations

import contextlib
import os
import random
import re
import signal
import ssl
import statistics
import subprocess
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
import urllib3
from tabulate import tabulate

from tests.benchmarks.keep_alive.users import (
    OK,
    PATTERNS,
    Route,
    ab_user,
    build_programs,
    nginx_user,
    program_user,
    require,
)
from tests.benchmarks.result_log import print_uncaptured
from tests.cluster.conftest import COMMAND
from workloads.blocking import server

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(3600)]

TIMES = int(os.environ.get("TIMES", "10"))
USERS = 10
PAUSES = (0.05, 2.0)
PROGRESS_SECONDS = 120
GRACEFUL = {"GRACEFUL": "1"}
WITH_NODES_PYTHON = ["/usr:/usr:ro"]
"""The sample's own Python has neither TLS nor an HTTP client."""
TLS_SERVER = """
import ssl, sys
sys.path.append("/")
import server
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("/tls.pem")
serve = server.Server._serve
server.Server._serve = lambda self, connection: serve(self, context.wrap_socket(connection, server_side=True))
server.main()
"""


@contextlib.contextmanager
def ab(address):
    """Run `ab` during the block. The counts have its results afterwards."""
    require("ab")
    # `-l`: the responses contain timestamps, so their lengths differ. `-r`: continue after an error.
    command = ["ab", "-l", "-r", "-q", "-c", str(USERS), "-n", "1000000", f"http://{address}:8080/"]
    counts = Counter()
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield counts
        finally:
            process.send_signal(signal.SIGINT)
        counts.update({kind: int(n) for kind, n in re.findall(r"(\w+) requests: +(\d+)", process.communicate()[0])})


@contextlib.contextmanager
def users(new_client):
    """Run users during the block. `new_client` returns a function that sends a request, and returns its status."""
    has_ended = threading.Event()
    counts = Counter()

    def run(seed):
        send, draw, statuses = new_client(), random.Random(seed), []
        while not has_ended.wait(draw.uniform(*PAUSES)):
            try:
                statuses.append(send())
            except (OSError, urllib3.exceptions.HTTPError):
                statuses.append(0)
        return Counter(Complete=len(statuses), Failed=len(statuses) - statuses.count(200))

    with ThreadPoolExecutor(USERS) as pool:
        results = [pool.submit(run, seed) for seed in range(USERS)]
        try:
            yield counts
        finally:
            has_ended.set()
    counts.update(sum((result.result() for result in results), Counter()))


def checking_client(url):
    pool = urllib3.PoolManager(retries=False, timeout=30, cert_reqs=ssl.CERT_NONE)
    return lambda: pool.request("GET", url).status


def timed_updates(web):
    time.sleep(PAUSES[1] + 1)
    return [web.update(force=True, timeout=400).seconds for _ in range(TIMES)]


def format_seconds(change, values):
    return f"{change}, in seconds: {' '.join(f'{seconds:.1f}' for seconds in values)}"


@pytest.fixture
def address(swarm):
    return swarm.nodes[0].address


@pytest.fixture
def measure(request, record_cost):
    def update_under(name, clients, web):
        with clients as counts:
            seconds = timed_updates(web)
        losses = f"{counts['Failed']} of {counts['Complete']} lost"
        record_cost(f"{name}: update", "s", seconds, losses)
        print_uncaptured(request.config, f"{name}: {losses}\n{format_seconds('update', seconds)}")

    return update_under


@pytest.fixture
def web(swarm, deploy):
    """Three replicas without a graceful shutdown, on a published port and on a virtual IP."""
    return deploy(networks=swarm.create_network("backend"))


@pytest.fixture
def programs(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("entering a task's network namespace needs root: run it with sudo")
    return build_programs(tmp_path)


@pytest.fixture
def routes(swarm, web, address):
    """The published port from outside the cluster, and the virtual IP from the network namespace of another task."""
    caller = swarm.deploy("docker-swarm-test:1", command=COMMAND, networks="backend", replicas=1, publish={})
    task = caller.newest_task()
    node = swarm.node_of(task)
    task_pid = _pid(node.client, task["Status"]["ContainerStatus"]["ContainerID"])
    node_pid = _pid(node.container.client, node.container.id)
    enter = ["nsenter", f"--net=/proc/{node_pid}/root/proc/{task_pid}/ns/net"]
    network = swarm.api.inspect_network("backend")["Id"]
    (virtual_ip,) = [ip["Addr"] for ip in web.inspect()["Endpoint"]["VirtualIPs"] if ip["NetworkID"] == network]
    return {"published port": Route(address), "virtual IP": Route(virtual_ip.partition("/")[0], enter)}


def _pid(client, container_id):
    return client.api.inspect_container(container_id)["State"]["Pid"]


@contextlib.contextmanager
def all_users(programs, routes, parent):
    """Run one user for each client, pattern and path during the block."""
    starts = {("ab -k", "no pauses"): ab_user}
    for pattern in PATTERNS:
        starts |= {(client, pattern): partial(program_user, command, pattern) for client, command in programs.items()}
        starts["nginx", pattern] = partial(nginx_user, programs["Go"], pattern)
    with contextlib.ExitStack() as stack:
        running = {}
        for (client, pattern), start in starts.items():
            for path, route in routes.items():
                folder = parent / f"{client}, {pattern}, {path}"
                folder.mkdir(parents=True)
                running[client, pattern, path] = stack.enter_context(start(route, folder))
        yield running


def await_two_requests(running):
    """Wait until each user has ended its in-flight request, and one that it sent after this call."""
    goals = {key: user.progress() + 2 for key, user in running.items()}
    deadline = time.monotonic() + PROGRESS_SECONDS
    while behind := [key for key, user in running.items() if user.progress() < goals[key]]:
        assert time.monotonic() < deadline, f"these users send no requests: {behind}"
        time.sleep(0.5)


def assert_reuse(running):
    await_two_requests(running)
    before = {key: user.connections() for key, user in running.items()}
    await_two_requests(running)
    reconnected = [key for key, user in running.items() if not before[key] & user.connections()]
    assert not reconnected, f"these users keep no connection: {reconnected}"


def loss_table(outcomes):
    rows = []
    for key, counts in sorted(outcomes.items()):
        errors = [f"{number} x {outcome[:60]}" for outcome, number in counts.most_common() if outcome != OK]
        rows.append([*key, counts.total(), counts.total() - counts[OK], "; ".join(errors[:2])])
    return tabulate(rows, ["client", "pattern", "path", "sent", "lost", "most frequent errors"], "github")


def comparison_with_ab(updates, rows, engine):
    """Relate the updates to those of `test_ab`, if it has run in this session."""
    baselines = [row["values"] for row in rows if (row["engine"], row["measure"]) == (engine, "ab: update")]
    if not baselines:
        return "test_ab has not run, so there is no baseline"
    baseline = statistics.median(baselines[-1])
    ratios = " ".join(f"{seconds / baseline:.2f}" for seconds in updates)
    return f"updates relative to the median under plain ab, {baseline:.1f} s: {ratios}"


def test_ab(web, measure, address):
    measure("ab", ab(address), web)


def test_all_clients(request, swarm, programs, web, routes, record_cost, result_log, tmp_path):
    outcomes = defaultdict(Counter)
    seconds = defaultdict(list)
    for turn in range(TIMES):
        # New users for each turn: a scaling leaves all connections on one task, which would ease the next update.
        with all_users(programs, routes, tmp_path / f"turn-{turn}") as running:
            assert_reuse(running)
            seconds["update"].append(web.update(force=True, timeout=400).seconds)
            seconds["scaling to 1"].append(web.scale(1, timeout=400).seconds)
            seconds["scaling to 3"].append(web.scale(3, timeout=400).seconds)
            await_two_requests(running)
        for key, user in running.items():
            outcomes[key].update(user.outcomes())

    total = sum(outcomes.values(), Counter())
    lost = total.total() - total[OK]
    lines = [f"{swarm.engine.name}: {lost} of {total.total()} lost", loss_table(outcomes)]
    for change, values in seconds.items():
        record_cost(f"all clients: {change}", "s", values, f"{lost} of {total.total()} lost in all changes")
        lines.append(format_seconds(change, values))
    lines.append(comparison_with_ab(seconds["update"], result_log.written, swarm.engine.name))
    print_uncaptured(request.config, "\n".join(lines))
    if swarm.engine.name != "docker":
        assert lost == 0, f"each user's output is in {tmp_path}"


@pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning")
def test_graceful_tls(swarm, measure, address, tmp_path):
    key = tmp_path / "tls.pem"
    create = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=web", "-keyout", key]
    certificate = subprocess.run(create, capture_output=True, text=True, check=True).stdout
    web = swarm.deploy(
        "docker-swarm-test:1",
        name="web",
        command=["/usr/bin/python3", "-Bc", TLS_SERVER],
        env=GRACEFUL,
        configs={"/server.py": Path(server.__file__), "/tls.pem": key.read_text() + certificate},
        volumes=WITH_NODES_PYTHON,
        publish={8080: 8080},
    )
    measure("TLS", users(partial(checking_client, f"https://{address}:8080/")), web)
