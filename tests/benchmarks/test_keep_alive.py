"""The duration and the losses of updates under keep-alive clients, with no label. TIMES is the number of updates."""

from __future__ import annotations

import contextlib
import http.client
import os
import random
import re
import shutil
import signal
import ssl
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
import urllib3

from workloads.blocking import server

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(3600)]

TIMES = int(os.environ.get("TIMES", "10"))
USERS = 10
PAUSES = (0.05, 2.0)
HERE = Path(__file__).parent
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
def ab(address, *options):
    """Run `ab` during the block. The counts have its results afterwards."""
    if shutil.which("ab") is None:
        pytest.skip("ab is missing: apt-get install apache2-utils")
    # `-l`: the responses contain timestamps, so their lengths differ. `-r`: continue after an error.
    command = ["ab", *options, "-l", "-r", "-q", "-c", str(USERS), "-n", "1000000", f"http://{address}:8080/"]
    counts = Counter()
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield counts
        finally:
            process.send_signal(signal.SIGINT)
        counts.update({kind: int(n) for kind, n in re.findall(r"(\w+) requests: +(\d+)", process.communicate()[0])})


@contextlib.contextmanager
def users(new_client, pauses=PAUSES):
    """Run users during the block. `new_client` returns a function that sends a request, and returns its status."""
    has_ended = threading.Event()
    counts = Counter()

    def run(seed):
        send, draw, statuses = new_client(), random.Random(seed), []
        while not has_ended.wait(draw.uniform(*pauses)):
            try:
                statuses.append(send())
            except (OSError, http.client.HTTPException, urllib3.exceptions.HTTPError):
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


def unchecking_client(address):
    connection = http.client.HTTPConnection(address, 8080, timeout=30)

    def send():
        try:
            connection.request("GET", "/")
            with connection.getresponse() as response:
                response.read()
                return response.status
        except (OSError, http.client.HTTPException):
            connection.close()
            raise

    return send


def timed_updates(web):
    time.sleep(PAUSES[1] + 1)
    return [web.update(force=True, timeout=400).seconds for _ in range(TIMES)]


@pytest.fixture
def address(swarm):
    return swarm.nodes[0].address


@pytest.fixture
def measure(request, record_cost):
    def update_under(clients, web):
        with clients as counts:
            seconds = timed_updates(web)
        record_cost(request.node.name, "s", seconds, f"{counts['Failed']} of {counts['Complete']} lost")

    return update_under


def test_ab(deploy, measure, address):
    measure(ab(address), deploy())


@pytest.mark.loss_budget(lost="any", abandoned="any")
@pytest.mark.parametrize("client", ["HttpUser", "FastHttpUser"])
def test_locust(request, deploy, load, record_cost, client):
    web = deploy()
    env = {"CLIENT": client, "PAUSES": " ".join(map(str, PAUSES))}
    with load(web, locustfile=HERE / "pausing_users.py", users=USERS, env=env) as run:
        seconds = timed_updates(web)
    record_cost(request.node.name, "s", seconds, f"{run.lost} of {len(run.ledger.entries)} lost")


def test_pool(swarm, deploy, measure, address, tmp_path):
    network = swarm.create_network("backend")
    web = deploy(networks=network, publish={})
    library = shutil.make_archive(str(tmp_path / "urllib3"), "zip", _sources_of(urllib3, tmp_path / "sources"))
    swarm.deploy(
        "docker-swarm-test:1",
        name="front",
        command="/usr/bin/python3 -B /front.py",
        configs={"/front.py": HERE / "pooling_front.py", "/urllib3.zip": Path(library)},
        volumes=WITH_NODES_PYTHON,
        networks=network,
        replicas=1,
    )
    measure(users(partial(checking_client, f"http://{address}:8080/")), web)


def _sources_of(package, folder):
    shutil.copytree(package.__path__[0], folder / package.__name__, ignore=shutil.ignore_patterns("*.pyc"))
    return folder


def test_graceful_ab_keep_alive(deploy, measure, address):
    measure(ab(address, "-k"), deploy(env=GRACEFUL))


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
    measure(users(partial(checking_client, f"https://{address}:8080/")), web)


def test_graceful_client_that_never_checks(deploy, measure, address):
    measure(users(partial(unchecking_client, address), (0.2, 0.2)), deploy(env=GRACEFUL))
