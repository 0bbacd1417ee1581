"""A task of the rig: a server in its own network namespace."""

import contextlib
import socket
import threading

from orchestrator.model.network import Endpoint
from tests.cluster.orchestrator.network.namespaces import CALL_DEADLINE_S, in_namespace

TARGET_PORT = 80


class TaskServer:
    """A namespace on a node's bridge, with a server that sends its task ID and closes the connection.

    The response to "hold" is delayed until `release` is set; the response to "reset" is a TCP reset.
    """

    def __init__(self, namespace: str, task_id: str, node_id: str, address: str) -> None:
        self.endpoint = Endpoint(task_id, f"web.{task_id}", node_id, address)
        self.namespace = namespace
        self.release = threading.Event()
        self._listener = in_namespace(namespace, self._listen)
        self._udp_socket = in_namespace(namespace, self._bind)
        self._threads = [
            threading.Thread(target=self._accept, name=task_id),
            threading.Thread(target=self._serve_udp, name=f"{task_id}-udp"),
        ]
        for thread in self._threads:
            thread.start()

    @staticmethod
    def _listen() -> socket.socket:
        return socket.create_server(("", TARGET_PORT), backlog=1024)

    @staticmethod
    def _bind() -> socket.socket:
        udp_socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        udp_socket.bind(("", TARGET_PORT))
        return udp_socket

    def _accept(self) -> None:
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:
                return
            connection.settimeout(CALL_DEADLINE_S)
            threading.Thread(target=self._serve, args=(connection,)).start()

    def _serve(self, connection: socket.socket) -> None:
        with connection, contextlib.suppress(ConnectionError, TimeoutError):
            request = connection.recv(16)
            if request == b"hold":
                self.release.wait(CALL_DEADLINE_S)
            if request == b"reset":
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
                return
            connection.sendall(self.endpoint.task_id.encode())

    def _serve_udp(self) -> None:
        while True:
            request, sender = self._udp_socket.recvfrom(16)
            if request == b"end":
                return
            if request == b"who":
                self._udp_socket.sendto(self.endpoint.task_id.encode(), sender)

    def close(self) -> None:
        """Stop the servers."""
        self.release.set()
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        with in_namespace(self.namespace, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as sender:
            sender.sendto(b"end", (self.endpoint.address, TARGET_PORT))
        for thread in self._threads:
            thread.join(CALL_DEADLINE_S)
        self._udp_socket.close()
