"""Sends changes to a swarm, and retries them during concurrent writes and leader elections."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.waiting import Done, NotYet, Obstacle, wait_until

__tracebackhide__ = is_expected
T = TypeVar("T")

_TRANSIENT_ERRORS = (
    "out of sequence",  # our version was stale: the swarm also writes during an update
    "does not have a leader",
    "node lost leader status",
    "context deadline exceeded",  # Docker's managers timed out waiting for a leader
)


def api_errors(*others: type[Exception]) -> tuple[type[Exception], ...]:
    """Return the exceptions of a failed API request, and `others`. docker-py is imported only when it is needed."""
    from docker.errors import DockerException

    return (DockerException, OSError, *others)


def submit(request: Callable[[], T], *, what: str, timeout: float, obstacle: Obstacle | None = None) -> T:
    """Retry the request until it is accepted, and return its result.

    Raises docker.errors.APIError for a permanent error, and DeadlineExceeded after `timeout` seconds or at an
    `obstacle`.
    """
    from docker.errors import APIError

    def attempt() -> Done[T] | NotYet:
        try:
            return Done(request())
        except APIError as error:
            if not any(reason in str(error.explanation) for reason in _TRANSIENT_ERRORS):
                raise
            return NotYet(str(error.explanation))
        except OSError as error:  # the manager was killed during the request; the next attempt uses another one
            return NotYet(str(error))

    return wait_until(attempt, what=f"{what} to be accepted", timeout=timeout, obstacle=obstacle)


def send_spec(
    api: Any,
    service_id: str,
    spec: Mapping[str, Any],
    version: int,
    *,
    registry_auth: str | None = None,
    **parameters: str,
) -> None:
    """Send a service's specification verbatim, as `docker service update` does. Raises docker.errors.APIError.

    docker-py's `update_service` fills in defaults first, which Docker's swarm mode treats as a change to every task:
    even scaling would replace them all. `parameters` go into the query string. Without `registry_auth`, the nodes use
    the registry credentials that the service already has.
    """
    _post(api, f"{service_id}/update", spec, registry_auth, {"version": version, **parameters})


def create_from_spec(api: Any, spec: Mapping[str, Any], registry_auth: str | None = None) -> str:
    """Create a service from a verbatim specification, and return its ID. Raises docker.errors.APIError."""
    return str(_post(api, "create", spec, registry_auth, {}).json()["ID"])


def _post(api: Any, path: str, spec: Mapping[str, Any], registry_auth: str | None, query: Mapping[str, object]) -> Any:
    from pytest_swarm.runtime.host.refusals import raise_for_status

    response = api.post(
        f"{api.base_url}/v{api.api_version}/services/{path}",
        params=query,
        json=spec,
        headers={"X-Registry-Auth": registry_auth} if registry_auth else {},
        timeout=api.timeout,
    )
    raise_for_status(response)
    return response
