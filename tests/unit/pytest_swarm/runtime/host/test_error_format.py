"""Every expected error becomes one line with advice."""

from __future__ import annotations

import errno
from pathlib import Path

import docker
import pytest
import requests
from docker.errors import APIError, BuildError

from pytest_swarm.cluster.images.services import BadImage
from pytest_swarm.load.generator import LoadFailed
from pytest_swarm.runtime.host.error_format import advice_for, format_error
from pytest_swarm.runtime.waiting import DeadlineExceeded
from tests.unit.pytest_swarm.fake_engine import FULL, engine_at

SPACE = "free some disk space, for example with swarm-rollout clean or docker system prune"
CLOSED = 'Get "https://registry-1.docker.io/v2/": dial tcp: lookup registry-1.docker.io: no such host'


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (OSError(errno.ENOSPC, "No space left on device", "/tmp/x"), f"/tmp/x: No space left on device; {SPACE}"),
        (OSError(errno.EDQUOT, "Disk quota exceeded"), f"Disk quota exceeded; {SPACE}"),
        (APIError("500 Server Error", explanation=FULL), f"{FULL}; {SPACE}"),
        (BuildError("ADD failed: no space left on device", []), f"ADD failed: no space left on device; {SPACE}"),
        (
            BadImage("shop:1", f"building shop failed: {CLOSED}"),
            f"building shop failed: {CLOSED}; the engine needs that ",
        ),
        (
            APIError("", explanation="pull access denied for shop"),
            "pull access denied for shop; log in to the registry ",
        ),
        (
            APIError("", explanation="toomanyrequests: You have reached your pull rate limit"),
            "toomanyrequests: You have ",
        ),
        (
            APIError("404 Client Error", explanation="page not found"),
            "page not found; the server is not a Docker ",
        ),
        (LoadFailed("GET https://shop/v2/orders: 401 unauthorized"), "GET https://shop/v2/orders: 401 unauthorized"),
        (DeadlineExceeded("timed out after 30 s"), "timed out after 30 s"),
        (PermissionError(errno.EACCES, "Permission denied", "/x"), "/x: Permission denied"),
    ],
)
def test_an_expected_error_is_one_line(error: Exception, expected: str) -> None:
    message = format_error(error)

    # A trailing space means that the advice continues.
    assert message.startswith(expected) if expected.endswith(" ") else message == expected


def test_a_bug_in_this_package_keeps_its_traceback() -> None:
    assert not format_error(KeyError("Spec"))
    assert not format_error(ExceptionGroup("two", [OSError(errno.ENOSPC, "No space left on device"), KeyError("Spec")]))


def test_a_repeated_error_is_reported_once() -> None:
    full = [OSError(errno.ENOSPC, "No space left on device") for _ in range(3)]

    assert format_error(ExceptionGroup("three nodes", full)) == f"No space left on device; {SPACE}"


def test_a_long_message_keeps_its_end() -> None:
    error = APIError("", explanation=f"failed to register layer: {'x' * 5000}: {FULL}")

    message = format_error(error)

    assert len(message) < 700
    assert message.startswith("failed to register layer")
    assert message.endswith(f"{FULL}; {SPACE}")


@pytest.mark.integration
def test_an_engine_that_drops_the_connection(tmp_path: Path) -> None:
    with engine_at(tmp_path / "docker.sock") as engine:
        engine.responses["GET /info"] = None
        client = docker.DockerClient(base_url=engine.url)
        with pytest.raises(requests.ConnectionError) as broken:
            client.info()
        client.close()

    message = format_error(broken.value)

    assert message.startswith(
        "the connection to the Docker Engine broke: Remote end closed connection without response; "
    )
    assert advice_for(broken.value)


def test_a_test_s_own_service_is_no_engine() -> None:
    request = requests.Request("GET", "http://127.0.0.1:8080/orders").prepare()

    assert not advice_for(requests.ConnectionError("refused", request=request))
