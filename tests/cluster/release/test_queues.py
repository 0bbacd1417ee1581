"""The queues of Debian's Redis and RabbitMQ, in an image whose name does not reveal them."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.rabbitmq_consumers import EarlierConsumers
from pytest_swarm.checks.release.observers.jobs.brokers.states import (
    QueueName,
    Queues,
    QueueState,
    abandoned,
    unconsumed,
)
from pytest_swarm.checks.release.observers.jobs.brokers.watch import Brokers
from pytest_swarm.cluster.images.debian_base import stream_root_file_system
from pytest_swarm.cluster.images.services import has_image, import_error
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from pytest_swarm.stack.database.schemas import stack_containers
from tests.cluster.release.small_stacks import deploy_services

if TYPE_CHECKING:
    import docker

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.timeout(900)]

IMAGE = "swarm-rollout-test-brokers:1"
PASSWORD = "p@ss/w0rd"
TOKEN = "9f8e7d6c5b4a39281706f5e4d3c2b1a0"
CHANNEL = (
    "import pika; c = pika.BlockingConnection(pika.ConnectionParameters('127.0.0.1', virtual_host={!r})).channel()"
)


@pytest.fixture(autouse=True)
def image(swarm: Cluster, swarm_host: docker.DockerClient) -> None:
    if not has_image(swarm_host, IMAGE):
        archive = stream_root_file_system(["redis-server", "rabbitmq-server", "python3-pika"], lambda _: None)
        repository, _, tag = IMAGE.partition(":")
        assert not import_error(swarm_host.api.import_image_from_data(archive, repository=repository, tag=tag))
    swarm.load_images({IMAGE: IMAGE})


def service(script: str, check: str = "true", **keys: Any) -> dict[str, Any]:
    healthcheck = {"test": ["CMD-SHELL", check], "interval": "1s", "start_period": "180s"}
    command = ["sh", "-c", script]
    return {"image": IMAGE, "command": command, "healthcheck": healthcheck, "stop_grace_period": "1s", **keys}


def redis(options: str, port: int = 6379, **keys: Any) -> dict[str, Any]:
    return service(f"exec redis-server {options}", f"redis-cli -p {port} ping", **keys)


def rabbitmq() -> dict[str, Any]:
    check = "grep -q ':1628 0*:0000 0A' /proc/net/tcp /proc/net/tcp6"  # port 5672
    return service("exec rabbitmq-server", check, environment={"RABBITMQ_NODENAME": "rabbit@localhost"})


def run(swarm: Cluster, name: str, *command: str) -> None:
    container = next(each for each in stack_containers(swarm, "shop") if each.service == name)
    output = container.run(command)
    assert output.status == 0, output


@contextlib.contextmanager
def watching(brokers: Brokers) -> Iterator[Brokers]:
    with contextlib.closing(brokers):
        brokers.begin_period()
        yield brokers


def awaited(watch: Brokers, condition: Callable[[Queues], object]) -> Queues:
    def look() -> Done[Queues] | NotYet:
        queues = watch.queues()
        return Done(queues) if condition(queues) else NotYet(str(queues))

    return wait_until(look, what="the queues", timeout=60, interval=0.25)


def test_redis_shows_which_queues_lost_their_consumer(swarm: Cluster, tmp_path: Path) -> None:
    deploy_services(swarm, tmp_path, {"jobs": redis("")})
    brokers = Brokers(swarm, "shop")

    def send(*commands: str) -> None:
        run(swarm, "jobs", "sh", "-c", 'printf "%s\\n" "$@" | redis-cli', "sh", *commands)

    pushes = ["LPUSH mail a", "LPUSH kept a", "ZADD ranked 1 a", "XADD events * a 1", "ZADD scores 1 a"]
    pushes += ["LPUSH feed a", "LTRIM feed 0 9", "XADD log MAXLEN ~ 9 * a 1"]
    send("XGROUP CREATE events workers $ MKSTREAM")
    with watching(brokers) as watch:
        send(*pushes, "BRPOP mail 1", "EVAL \"redis.call('rpop', 'kept')\" 0", "ZPOPMIN ranked")
        send("XREADGROUP GROUP workers one STREAMS events >")
        before = watch.queues()
    with watching(brokers) as watch:
        send(*pushes, "RPOP kept", "SELECT 2", f"RPUSH new:{TOKEN} a b")
        now = watch.queues()

    assert not any(queue.is_consumed and queue.waiting for queue in before.values())
    assert [queue.name for queue in abandoned(before, now)] == ["events", "mail", "ranked"]
    (new,) = unconsumed(before, now)
    assert new.name.endswith(" (db 2)")
    assert TOKEN not in new.name
    assert now[new] == QueueState(waiting=2, has_grown=True, is_consumed=False)
    assert brokers.problems == {}
    for node in swarm.nodes:
        probes = ["sh", "-c", "! grep -qs '[r]edis_monitor' /proc/[0-9]*/cmdline"]
        wait_until(
            lambda node=node, probes=probes: NotYet("it runs") if node.container.exec_run(probes)[0] else Done(None),
            what="the end of the probe",
            timeout=10,
        )


def test_the_login_of_redis_is_found_or_its_absence_reported(swarm: Cluster, tmp_path: Path) -> None:
    (tmp_path / "password").write_text(f"{PASSWORD}\n")
    (tmp_path / "redis.conf").write_text("# a long comment\n" * 5000 + "port 7000\nrequirepass 'in a file'\n")
    services = {
        "variable": redis('--port 7001 --requirepass "$WORD"', 7001, environment={"WORD": "in-a-variable"}),
        "secret": redis('--requirepass "$(cat /run/secrets/password)"', secrets=["password"]),
        "file": redis("/etc/own.conf", 7000, configs=[{"source": "settings", "target": "/etc/own.conf"}]),
        "url": redis("--requirepass $(echo drow-rehto | rev)"),
        "unknown": redis("--requirepass $(hostname)"),
        "restricted": redis("--rename-command MONITOR ''"),
        "events": service(
            "cp /bin/sleep /tmp/nats-server; exec /tmp/nats-server 900",
            environment={"BROKER": "redis://:other-word@url:6379/0"},
        ),
    }
    files = {"secrets": {"password": {"file": "./password"}}, "configs": {"settings": {"file": "./redis.conf"}}}
    stack = deploy_services(swarm, tmp_path, services, **files)
    brokers = Brokers(swarm, "shop")

    with watching(brokers) as watch:
        assert watch.queues() == {}
        assert set(brokers.problems) == {"unknown", "restricted", "events"}, brokers.problems
        stack["url"].scale(0)
        awaited(watch, lambda _: "url" in brokers.problems)

    assert "password was not found" in brokers.problems["unknown"]
    assert "refuses MONITOR" in brokers.problems["restricted"]
    assert "NATS" in brokers.problems["events"]
    assert brokers.problems["url"] == "it closed the connection"


def test_rabbitmq_shows_which_queues_lost_their_consumer(swarm: Cluster, tmp_path: Path) -> None:
    worker = f"{CHANNEL.format('/')}; c.queue_declare('mail', durable=True); c.basic_consume('mail', print, True)"
    worker += "; c.queue_declare('reply', exclusive=True); c.queue_declare('stop', auto_delete=True)"
    worker += "; c.basic_consume('stop', lambda *_: exit(), True); c.start_consuming()"
    deploy_services(swarm, tmp_path, {"broker": rabbitmq()})
    run(
        swarm,
        "broker",
        "sh",
        "-c",
        "rabbitmqctl add_vhost eu && rabbitmqctl set_permissions -p eu guest '.*' '.*' '.*'",
    )
    run(swarm, "broker", "sh", "-c", 'python3 -c "$0" >/dev/null 2>&1 &', worker)
    brokers = Brokers(swarm, "shop")

    def send(host: str, statements: str) -> None:
        run(swarm, "broker", "python3", "-c", f"{CHANNEL.format(host)}; c.confirm_delivery(); {statements}")

    mail = QueueName("broker", "mail")
    with watching(brokers) as watch:
        before = awaited(watch, lambda queues: mail in queues and queues[mail].is_consumed)
    send("/", "c.basic_publish('', 'stop', b'')")
    with watching(brokers) as watch:
        send("/", "c.basic_publish('', 'mail', b'a')")
        send("eu", "c.queue_declare('new jobs', durable=True); c.basic_publish('', 'new jobs', b'a')")
        now = awaited(watch, lambda queues: sum(state.has_grown for state in queues.values()) == 2)

    assert before == {mail: QueueState(waiting=0, has_grown=False, is_consumed=True)}
    assert abandoned(before, now) == [mail]
    assert unconsumed(before, now) == [QueueName("broker", "new jobs (vhost eu)")]
    assert brokers.problems == {}


def test_rabbitmq_gives_all_jobs_to_a_copy_and_afterwards_to_the_worker_again(swarm: Cluster, tmp_path: Path) -> None:
    deploy_services(swarm, tmp_path, {"broker": rabbitmq()})
    worker = f"{CHANNEL.format('/')}; c.queue_declare('mail', durable=True)"
    worker += "; c.basic_consume('mail', lambda c, m, _, job: (print(job), c.basic_ack(m.delivery_tag)))"
    worker += "; print('ready'); c.start_consuming()"

    def await_lines(name: str, word: str, count: int) -> None:
        script = f'until [ "$(grep -c {word} /tmp/{name})" = {count} ]; do sleep 0.2; done'
        run(swarm, "broker", "timeout", "15", "sh", "-c", script)

    def start(name: str) -> None:
        run(swarm, "broker", "sh", "-c", f'python3 -uc "$0" >/tmp/{name} 2>&1 &', worker)
        await_lines(name, "ready", 1)

    def send_four(job: str) -> None:
        jobs = f"[c.basic_publish('', 'mail', b'{job}') for _ in range(4)]"
        run(swarm, "broker", "python3", "-c", f"{CHANNEL.format('/')}; c.confirm_delivery(); {jobs}")

    start("worker")
    earlier = EarlierConsumers(*stack_containers(swarm, "shop"))
    earlier.remember()
    start("copy")
    with earlier.suspended():
        assert earlier.problem == ""
        send_four("during")
        await_lines("copy", "during", 4)
    send_four("after")

    await_lines("worker", "after", 2)
    assert earlier.problem == ""
