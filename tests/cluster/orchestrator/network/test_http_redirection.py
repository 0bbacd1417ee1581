"""On a host with default settings, haproxy is reachable through an HTTP ingress port and not directly."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from functools import partial

import pytest

from orchestrator.model.http_ingress import HttpPort
from orchestrator.model.replacing import replace
from orchestrator.network.balancing.ingress import Ingress
from orchestrator.network.balancing.ingress_rules import ingress_script
from orchestrator.network.http.config_rules import PORT
from tests.cluster.orchestrator.network.namespaces import in_namespace, run
from tests.cluster.orchestrator.network.rig import Rig, missing_for_rig, query_task, rig

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)

DEFAULT_SYSCTLS = [f"net.ipv4.conf.{interface}.route_localnet=0" for interface in ("all", "default", "eth0")]
CLOSED_FIREWALL = (
    "iptables -P INPUT DROP",
    "iptables -A INPUT -i lo -j ACCEPT",
    "iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT",
)


@pytest.fixture
def cluster() -> Iterator[Rig]:
    with rig() as built:
        yield built


@contextlib.contextmanager
def haproxy(namespace: str) -> Iterator[None]:
    """A fake server on haproxy's port."""
    listener = in_namespace(namespace, lambda: socket.create_server(("", PORT)))

    def serve() -> None:
        while True:
            try:
                connection, _ = listener.accept()
            except OSError:
                return
            with connection:
                connection.recv(16)
                connection.sendall(b"haproxy")

    server_thread = threading.Thread(target=serve)
    server_thread.start()
    try:
        yield
    finally:
        listener.shutdown(socket.SHUT_RDWR)
        server_thread.join()
        listener.close()


def test_clients_reach_haproxy_only_through_the_published_port(cluster: Rig) -> None:
    node = cluster.nodes[0]
    in_namespace(node.name, lambda: run("sysctl", "-qw", *DEFAULT_SYSCTLS))
    configuration = cluster.configuration(node, cluster.tasks)
    [service] = configuration.services
    http = replace(configuration, services=(replace(service, http_ports=(HttpPort(service.ports[0].published_port),)),))
    ingress = Ingress()

    def connect_directly(port: int = PORT) -> None:
        socket.create_connection((node.address, port), timeout=1.5).close()

    with haproxy(node.name):
        script = partial(ingress_script, http, {service.ports[0].published_port}, f":{PORT}", ())
        node.submit(ingress.apply(script, has_http=True)).result()
        assert query_task(cluster.client, node.address) == "haproxy"
        assert query_task(node.name, "127.0.0.1") == "haproxy"
        with pytest.raises(ConnectionRefusedError):
            in_namespace(cluster.client, connect_directly)

        for command in CLOSED_FIREWALL:
            in_namespace(node.name, lambda command=command: run(*command.split()))
        assert query_task(cluster.client, node.address) == "haproxy"
        with pytest.raises(TimeoutError):
            in_namespace(cluster.client, lambda: connect_directly(PORT + 1))
        # Either the firewall drops the packet or our rule rejects it, depending on the order of the chains.
        with pytest.raises((TimeoutError, ConnectionRefusedError)):
            in_namespace(cluster.client, connect_directly)
    node.submit(ingress.remove()).result()
    assert str(PORT) not in in_namespace(node.name, lambda: run("iptables-save"))
