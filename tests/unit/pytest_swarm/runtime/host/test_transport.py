"""The connections to an engine: none leaks, few stay open, and TLS is verified as the Docker CLI does."""

from __future__ import annotations

import gc
import socket
import ssl
import warnings
from pathlib import Path

import pytest
import requests

from pytest_swarm.runtime.host.transport import ClosingAdapter, TlsAdapter


@pytest.mark.integration
def test_a_socket_is_closed_after_a_refused_connection(tmp_path: Path) -> None:
    path = tmp_path / "dead.sock"
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(str(path))

    with requests.Session() as session, warnings.catch_warnings():
        warnings.simplefilter("error")
        session.mount("http+docker://", ClosingAdapter(f"http+unix://{path}"))
        with pytest.raises(requests.ConnectionError, match="Connection refused"):
            session.get("http+docker://localhost/_ping")
        gc.collect()


def test_all_urls_share_their_connections() -> None:
    adapter = ClosingAdapter("http+unix:///absent.sock")

    assert adapter.get_connection("http+docker://localhost/a") is adapter.get_connection("http+docker://localhost/b")


def test_surplus_connections_are_closed_without_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    pool = ClosingAdapter("http+unix:///absent.sock", max_pool_size=1).get_connection("http+docker://localhost/")
    kept, surplus = pool._get_conn(None), pool._get_conn(None)
    surplus.sock = socket.socket(socket.AF_UNIX)

    pool._put_conn(kept)
    pool._put_conn(surplus)

    assert (pool._get_conn(None), surplus.sock, caplog.messages) == (kept, None, [])


def test_tls_is_verified_but_not_in_strict_mode() -> None:
    context = TlsAdapter("ca.pem").poolmanager.connection_pool_kw["ssl_context"]

    assert (context.verify_mode, context.check_hostname) == (ssl.CERT_REQUIRED, True)
    assert not context.verify_flags & ssl.VERIFY_X509_STRICT
