"""Findings about a run as data: a stable code, a severity and parameters. Each front end renders them. Pure."""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Mapping

from pytest_swarm.runtime.messages import Message


class Severity(enum.StrEnum):
    INVALID = "invalid"
    """The measurement itself failed, so its counts mean nothing."""
    UNPROVEN = "unproven"
    """The counts are right, but say nothing about the change."""
    CAVEAT = "caveat"
    """The verdict stands, with this reservation."""
    NOTE = "note"
    """The run could not check something."""


_INVALID, _UNPROVEN, _CAVEAT, _NOTE = Severity


class FindingKind(enum.Enum):
    """Kinds of findings: each value is a severity and a message template. Programs match on the names."""

    def __call__(self, **params: object) -> RunFinding:
        return RunFinding(self, params)


class Code(FindingKind):
    """The findings about the requests. Each audit declares its own kinds."""

    LIMIT_REACHED = (
        Severity.UNPROVEN,
        "a limit of the test has left something out: {reason}; raise the limits, as with {option.limit-factor}=3",
    )
    CUT_SHORT = _INVALID, "{reason}"
    TEST_RAISED = _INVALID, "the load ended early, because the test raised {error} inside the with block"
    IN_FLIGHT = _INVALID, "{count} {plural.count:request was|requests were} still in flight when the load ended"
    WORKER_LOST = _INVALID, "{reason}, so its last requests are unknown"
    UNSENT = _INVALID, "{count} of {requested} requests were never sent{reason}"
    TOO_FEW_REQUESTS = _INVALID, "only {sent} requests were sent, at least {minimum} are needed"
    RATE_TOO_LOW = _INVALID, "only {rate:.3f} requests per second were sent, at least {minimum:g} are needed"
    VERSION_MISSING = _INVALID, "expected responses from {expected} versions, saw: {seen}"
    LOCUSTFILE_EXIT_CODE = (
        _INVALID,
        "the locustfile ended with exit code {code}: it set environment.process_exit_code, or failed",
    )
    CONTROL_UNUSED = _INVALID, "the control target on the same network received no request"
    CONTROL_FAILED = (
        _INVALID,
        "the control target on the same network failed {failed} of {sent} times (first: {first}): the host was "
        "overloaded, so losses cannot be attributed to the service",
    )
    NODE_WENT_DOWN = (
        _INVALID,
        "the managers declared {nodes} down, although the test injected no fault: the host was probably overloaded; "
        "repeat the test with fewer nodes or on a quieter machine",
    )
    SLOW_MACHINE = _INVALID, "{limits} cannot be judged, because the machine was short of CPU: use a quieter one"
    STAND_IN_LAGGED = (
        _INVALID,
        "the stand-in for IPVS applied a decision of Docker {lag:.2f} s late (limit: {limit:g} s), which can hide or "
        "cause losses: repeat the test on a quieter machine, or load the kernel module ip_vs",
    )
    STAND_IN_LAGGED_HARMLESSLY = (
        _NOTE,
        "the stand-in for IPVS was {lag:.2f} s late, so the number of lost requests is inexact; that does not explain "
        "the failure",
    )
    STAND_IN_UNREAD = _INVALID, "the stand-in for IPVS may have lagged: the engine's log on {nodes} could not be read"
    ENGINE_CRASHED = (
        _INVALID,
        "{daemons} crashed, although the test injected no fault there, so the run says nothing about the services: "
        "repeat the test",
    )
    LOG_INCOMPLETE = _INVALID, "{missing} of {total} successful requests are missing from the service's log{reason}"
    LOG_UNREADABLE = _INVALID, "the service's log could not be read{reason}"
    RATE_MISSED_PHASE = _INVALID, "no request in phase {phase!r}: raise the request rate"
    USERS_MISSED_PHASE = _INVALID, "no request in phase {phase!r}: add users, or shorten their waits"
    USERS_ENDED_EARLY = (
        _INVALID,
        "no request in phase {phase!r}: the locustfile's users had already ended; let their Locust tasks and the "
        "duration "
        "outlast the change, or begin it sooner with {use.before:0}",
    )
    LOAD_MISSED_PHASE = (
        _INVALID,
        "no request in phase {phase!r}: the load was too light or too short; with {use.requests:None} it lasts as "
        "long as the change",
    )

    NO_TASK_REPLACED = _UNPROVEN, "the update replaced no task: this image and these settings were already running"
    NO_CHANGE_DURING_LOAD = (
        _UNPROVEN,
        "no change was detected during the load: make it inside the with block, or pass expect_change=False",
    )
    STILL_UPDATING = (
        _UNPROVEN,
        "{service} was still updating when the load ended: wait for it inside the with block, as update() does",
    )
    MOMENT_MISSED = (
        _UNPROVEN,
        "the update ended before the moment {moment!r}, so the function of during= was not called: {advice}",
    )
    SERVICE_NOT_REACHED = _UNPROVEN, "no request reached {service}; {advice}"
    STALE_UPSTREAMS = (
        _UNPROVEN,
        "the proxy still sends requests to stopped tasks of {service}, whose addresses will soon be unreachable: "
        "configure it to resolve the name again, or to use the service's virtual IP",
    )
    LOST_ONLY_BEFORE = (
        _UNPROVEN,
        "requests were lost only before the change began: the service was not ready, or fails without any change",
    )
    LOST_BEFORE = _UNPROVEN, "{lost} of {sent} requests were lost before the deploy began"
    CUT_BEFORE = _UNPROVEN, "{connections} were cut {count} {plural.count:time|times} before the deploy began"
    NO_CHANGE_SEEN = _UNPROVEN, "no change was detected"
    ONLY_CACHED = _UNPROVEN, "a cache served all responses since the deploy began"
    VERSIONS_STILL_MIXED = _UNPROVEN, "both the old and the new version were still responding when the run ended"
    ROUTE_NOT_JUDGED = (
        _UNPROVEN,
        "{route} is rejected since the change, because of the release, an expired session or a quota: let sessions "
        "last longer, raise the quota, or leave the route out with --exclude",
    )
    MOSTLY_NOT_JUDGED = (
        _UNPROVEN,
        "{count} denied {plural.count:request was|requests were} not judged: extend the token lifetime or quota",
    )

    NOT_JUDGED = (
        _CAVEAT,
        "{count} {plural.count:request was|requests were} denied (first: {first}) and not judged: the recorded "
        "credentials may have expired, or the load may have used up a quota",
    )
    DRAIN_TIMED_OUT = (
        _CAVEAT,
        "{count} old {plural.count:task|tasks} of {service} waited for open connections until the drain timeout: if "
        "it shuts down gracefully, its label swarm.drain=off ends that wait",
    )
    REACH_UNKNOWN = _CAVEAT, "it is unknown whether requests reached {service} behind {proxy}"
    UPSTREAMS_UNKNOWN = _CAVEAT, "it is unknown whether {proxy} still sends requests to stopped tasks of {service}"
    SAME_VERSION = _CAVEAT, "all responses still name version {version}"
    ONLY_BODIES_CHANGED = _CAVEAT, "the only detected change is in the response bodies"
    ONLY_RECONNECTED = _CAVEAT, "the only detected change is that all connections were replaced"
    RATE_LOWERED = (
        _CAVEAT,
        "the rate was lowered from {first:g} to {rate:g} per second, because the load overloaded the application "
        "before the release ({symptom})",
    )
    STALLED_DURING_MIGRATION = (
        _CAVEAT,
        "{route} took {seconds:.1f} s instead of the usual {usual} while {event}{others}: {advice} (the budget key "
        "`slowest` fails such a run)",
    )

    IPVS_STAND_IN = (
        _NOTE,
        "this kernel has no IPVS, so nftables balanced Docker's mesh, at most {lag:.3f} s behind its decisions",
    )
    STALLED_WITHOUT_CPU = (
        _NOTE,
        "{route} took {seconds:.1f} s during the migration, but no lock was seen, and the machine was short of CPU "
        "({shortage})",
    )
    ALL_FAILED = _NOTE, "no request succeeded: {reason}"
    REDIRECT_FOLLOWED = _NOTE, "/ redirects, so the requests went to {path}: choose another page with {use.path}"
    LOCUSTFILE_ERROR = _NOTE, "a Locust task failed, so its later requests were not sent: {error}"
    # tests/benchmarks/test_ruler.py measures what Locust's clients hide.
    CLIENT_RETRIES = (
        _NOTE,
        "FastHttpUser retries a request if the connection closes before the response begins: a loss is not seen if "
        "the retry succeeds",
    )
    CLIENT_UNKNOWN = _NOTE, "it is unknown which failures the client of {client} hides from Locust"
    NO_REQUEST_IDS = _NOTE, "the locustfile's requests have no id: duplicates cannot be detected"
    ERRORS_ACCEPTED = _NOTE, "the locustfile counts {count} {noun} with a 5xx status as successful"
    NO_REQUEST_LOG = _NOTE, "the service does not log request ids: duplicates cannot be detected"
    NO_VERSION_HEADER = _NOTE, "no response names a version: the run does not show that both versions responded"
    CONSTANT_VERSION = _NOTE, "X-Version was always {version}: the run does not show that both versions responded"
    OTHER_SERVICE_CHANGED = (
        _NOTE,
        "the load does not measure {service}: the run does not show that both of its versions got requests",
    )
    BROKEN_ASSETS = _NOTE, "{assets}"
    NOT_CHECKED = _NOTE, "{limit}"


@dataclasses.dataclass(frozen=True)
class RunFinding:
    """A reason why a run is invalid or unproven, or a limit of what it shows."""

    kind: FindingKind
    params: Mapping[str, object]
    """The values in the message."""

    @property
    def code(self) -> str:
        """A stable identifier, such as `no-change-seen`."""
        return self.kind.name.lower().replace("_", "-")

    @property
    def severity(self) -> Severity:
        """`invalid`, `unproven`, `caveat` or `note`."""
        return Severity(self.kind.value[0])

    @property
    def message(self) -> Message:
        """The text; `str()` renders it. Its wording may change between versions."""
        return Message(self.kind.value[1], **self.params)

    def __str__(self) -> str:
        return str(self.message)
