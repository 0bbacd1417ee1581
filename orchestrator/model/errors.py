"""Errors that reject a request to change or read the cluster.

Messages match Docker's; only `api/errors.py` knows the HTTP status of each class.
"""


class ClusterError(Exception):
    """Base class of request errors; `str(error)` is a one-line message for the user."""


class InvalidArgument(ClusterError):
    """The request is invalid regardless of the cluster state (HTTP 400)."""


class BadConstraint(InvalidArgument):
    """A malformed placement constraint. Swarm mode reports it as an unknown error (HTTP 500)."""


class WrongKey(ClusterError):
    """The unlock key does not belong to this cluster (HTTP 401)."""

    def __init__(self) -> None:
        super().__init__("swarm could not be unlocked: invalid key provided")


class JoinRefused(ClusterError):
    """A manager rejected a join request (HTTP 400). Errors that the joining node detects are `InvalidArgument`."""


class NotFound(ClusterError):
    """The named object does not exist (HTTP 404)."""


class AlreadyExists(ClusterError):
    """Another object already has the name (HTTP 409)."""


class FailedPrecondition(ClusterError):
    """A valid request that the current state does not allow: an object in use, a stale version (HTTP 400 or 409)."""


class OutOfSequence(FailedPrecondition):
    """The caller's version of the object is stale."""

    def __init__(self) -> None:
        super().__init__("update out of sequence")


class Forbidden(ClusterError):
    """The operation is never allowed on this object (HTTP 403)."""


class NotSupported(ClusterError):
    """A change that swarm mode or this orchestrator does not support (HTTP 501)."""


class Unavailable(ClusterError):
    """The node cannot serve the request now: no leader, not a manager, or not in a swarm (HTTP 503)."""


class NoLeader(Unavailable):
    """No quorum of managers is available. The message is swarmkit's."""

    def __init__(self) -> None:
        super().__init__(
            "The swarm does not have a leader. It's possible that too few managers are online. "
            "Make sure more than half of the managers are online."
        )


class LostLeadership(Unavailable):
    """Leadership was lost during the request, which may or may not take effect. The message is swarmkit's."""

    def __init__(self) -> None:
        super().__init__("raft: failed to process the request: node lost leader status")


class InvalidTransition(ClusterError):
    """The transition table does not allow a proposed change. The whole batch is rejected."""
