"""The probe reports the facts that the judgement needs as data, whatever its labels and messages say."""

import ctypes
import errno
import os
from unittest import mock

import msgspec
import pytest

from pytest_swarm.checks.shutdown.observation import FailedRequest
from pytest_swarm.checks.shutdown.probe import clients, processes, stop
from pytest_swarm.checks.shutdown.probe.exchange import ProbeExchange
from pytest_swarm.checks.shutdown.probe.placement import Suspender
from pytest_swarm.checks.shutdown.probe.suspensions import NotSuspended
from tests.unit.pytest_swarm.checks.shutdown.observations import clean


def test_the_hanging_request_of_the_late_client_counts_under_any_label(monkeypatch):
    hanging = ProbeExchange(("127.0.0.1", 1), None, sent=0.3, ended=10.0, read_since=0.31, samples=9)
    monkeypatch.setattr(clients.BusyClient, "send", lambda _: hanging)
    busy = clients.BusyClients(mock.MagicMock(), mock.Mock(), size=0, spacing=0.0)
    busy.signalled = 0.0
    busy.add_late_client()
    busy._threads[0].join()
    busy.clients[0].name = "some words"

    failures = msgspec.convert(stop._traffic(busy)["failures"], tuple[FailedRequest, ...])

    assert clean(was_killed=True, exit_seconds=10.0, failures=failures).abandoned == 1


@pytest.mark.parametrize(
    ("error", "obstacle"),
    [(processes.CopyRefused(errno.EPERM, "some words"), "some words"), (OSError(errno.EPERM, "pidfd_getfd"), None)],
)
def test_only_the_kernels_refusal_excuses_a_response_that_is_not_suspended(error, obstacle):
    maker = mock.Mock(**{"response.side_effect": error, "head.side_effect": NotSuspended})
    suspender = Suspender(maker, mock.Mock(), 0.0, [])

    suspender.place(is_second_opinion=False, at_dependency=False)

    assert suspender.obstacle == obstacle


@pytest.mark.parametrize(("code", "kind"), [(errno.EPERM, processes.CopyRefused), (errno.ESRCH, ProcessLookupError)])
def test_a_failed_copy_is_a_refusal_unless_the_process_has_ended(monkeypatch, code, kind):
    monkeypatch.setattr(ctypes, "CDLL", lambda *_, **__: mock.Mock(**{"syscall.return_value": -1}))
    monkeypatch.setattr(ctypes, "get_errno", lambda: code)
    monkeypatch.setattr(processes, "opened_process", mock.MagicMock())

    with pytest.raises(kind):
        processes._copy_descriptor(os.getpid(), 3)
