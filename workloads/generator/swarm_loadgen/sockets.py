"""Opens the TCP connection for a request, and begins TLS on it."""

from __future__ import annotations

import contextlib
import errno
import functools
import socket
import ssl
from typing import Any

from swarm_loadgen.config import OR_ADDRESS
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.stalls import outlasting_stalls

_TRY_OTHER_FAMILY = {errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EADDRNOTAVAIL}
_OTHER_FAMILY_SECONDS = 1.0
"""A network that silently drops IPv6 must not delay the record of a refusal for long."""


def open_socket(host: str, port: int, record: ClientRecord, timeout: float, source_port: int | None) -> socket.socket:
    """Connect to the host's first address or, if that refuses, to its first one of the other IP version.

    Browsers and curl do the same. Further addresses are other servers: trying them would be a hidden retry.
    """
    found = [
        each for name in host.split(OR_ADDRESS) for each in socket.getaddrinfo(name, port, type=socket.SOCK_STREAM)
    ]
    first = found[0]
    try:
        return _connect(first, record, timeout, source_port)
    except OSError as error:
        other = next((each for each in found if each[0] != first[0]), None)
        if other is None or error.errno not in _TRY_OTHER_FAMILY:
            raise
        try:
            sock = _connect(other, record, min(timeout, _OTHER_FAMILY_SECONDS), source_port)
        except OSError as second:
            # A refusal says more than that this machine lacks one IP version.
            raise (second if second.errno == errno.ECONNREFUSED else error) from None
    if OR_ADDRESS in host:
        record.target = f"{other[4][0]}:{port}"
    sock.settimeout(timeout)
    return sock


def _connect(found: tuple[Any, ...], record: ClientRecord, timeout: float, source_port: int | None) -> socket.socket:
    family, kind, protocol, _, address = found
    with contextlib.ExitStack() as on_failure:
        sock = on_failure.enter_context(socket.socket(family, kind, protocol))
        sock.settimeout(timeout)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if source_port is not None:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind(("", source_port))
        try:
            outlasting_stalls(sock, sock.connect, address)
        finally:
            # The kernel has chosen the port even if the connection failed.
            record.local_port = sock.getsockname()[1] or None
        on_failure.pop_all()
    return sock


def begin_tls(sock: socket.socket, context: ssl.SSLContext, server_name: str | None) -> socket.socket:
    """Return the socket after the TLS handshake; close it if that fails."""
    try:
        sock = secure = context.wrap_socket(sock, server_hostname=server_name, do_handshake_on_connect=False)
        outlasting_stalls(secure, secure.do_handshake)
    except BaseException:
        sock.close()
        raise
    return sock


@functools.cache
def tls_context(is_verified: bool, cacert: str, protocols: tuple[str, ...]) -> ssl.SSLContext:
    """Return the context for these settings; loading certificates is slow, so it is shared."""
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
            # A container may have none of its own. This list comes with Locust.
            import certifi

            context.load_verify_locations(certifi.where())
    return context
