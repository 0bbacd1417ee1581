"""Opens TCP connections and starts TLS on them."""

from __future__ import annotations

import contextlib
import errno
import functools
import socket
import ssl
from typing import Any

from swarm_loadgen.config import OR_ADDRESS
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.stalls import call_ignoring_stalls

_FALLBACK_ERRNOS = {errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EADDRNOTAVAIL}
_FALLBACK_TIMEOUT_SECONDS = 1.0  # a network that silently drops IPv6 must not delay recording a refusal for long


def open_socket(host: str, port: int, record: ClientRecord, timeout: float, source_port: int | None) -> socket.socket:
    """Connect to the host's first address or, if that is refused, to its first address of the other IP version.

    Browsers and curl do the same. Further addresses are other servers, so trying them would be a hidden retry.
    """
    names = host.split(OR_ADDRESS)
    first, *others = [found for name in names for found in _addresses(name, port)]
    try:
        return _connect(first, record, timeout, source_port)
    except OSError as error:
        other = next((candidate for candidate in others if candidate[0] != first[0]), None)
        if other is None or error.errno not in _FALLBACK_ERRNOS:
            raise
        try:
            sock = _connect(other, record, min(timeout, _FALLBACK_TIMEOUT_SECONDS), source_port)
        except OSError as second:
            # A refusal is more informative than an error about an IP version that this machine lacks.
            raise (second if second.errno == errno.ECONNREFUSED else error) from None
    if OR_ADDRESS in host:
        record.target = f"{other[4][0]}:{port}"
    sock.settimeout(timeout)
    return sock


def _addresses(name: str, port: int) -> list[Any]:
    """gevent hands even an IP address to its resolver's thread, which costs more than connecting."""
    if family := _family_of(name):
        return [(family, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (name, port))]
    return socket.getaddrinfo(name, port, type=socket.SOCK_STREAM)


@functools.lru_cache
def _family_of(name: str) -> socket.AddressFamily | None:
    """Return None unless the name is an IP address."""
    for family in (socket.AF_INET, socket.AF_INET6):
        with contextlib.suppress(OSError):
            socket.inet_pton(family, name)
            return family
    return None


def _connect(info: tuple[Any, ...], record: ClientRecord, timeout: float, source_port: int | None) -> socket.socket:
    family, kind, protocol, _, address = info
    sock = socket.socket(family, kind, protocol)
    try:
        sock.settimeout(timeout)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if source_port is not None:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind(("", source_port))
        try:
            call_ignoring_stalls(sock, sock.connect, address)
        finally:
            # The kernel has chosen the port even if the connection failed.
            record.local_port = sock.getsockname()[1] or None
    except BaseException:
        sock.close()
        raise
    return sock


def start_tls(sock: socket.socket, context: ssl.SSLContext, server_name: str | None) -> socket.socket:
    """Perform the TLS handshake, and close the socket if it fails."""
    try:
        sock = secure = context.wrap_socket(sock, server_hostname=server_name, do_handshake_on_connect=False)
        call_ignoring_stalls(secure, secure.do_handshake)
    except BaseException:
        sock.close()
        raise
    return sock


@functools.cache
def tls_context(is_verified: bool, cacert: str, protocols: tuple[str, ...]) -> ssl.SSLContext:
    """Return a TLS context. Contexts are cached, because loading certificates is slow."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(protocols)
    if not is_verified:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif cacert:
        context.load_verify_locations(cadata=cacert)
    else:
        context.load_default_certs()
        if not context.cert_store_stats()["x509_ca"]:
            # A container may have no CA certificates. Locust depends on certifi.
            import certifi

            context.load_verify_locations(certifi.where())
    return context
