"""The types of `summary.json`.

`summary.schema.json` is generated from the classes below: run `make reference` after a change. They are msgspec's
Structs, because msgspec turns them into plain data for JSON and for pytest-xdist, back again, and into a schema.
"""

from __future__ import annotations

from typing import Annotated, Any

from msgspec import UNSET, Meta, Struct, UnsetType, field

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.orchestration import OrchestrationAudit
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.analysis.ledger import TaskCounts
from pytest_swarm.verdict.model import Conclusion, Problem

# Increase it whenever a reader of the old format would misread the new one.
SCHEMA_VERSION = 3


def about(description: str) -> Meta:
    """Describe a field in the schema."""
    return Meta(description=description)


def limits(**keywords: Any) -> Meta:
    """Constrain a field in the schema only. msgspec's constraints would reject a worker's report for one bad value."""
    return Meta(extra_json_schema=keywords)


Count = Annotated[int, limits(minimum=0)]
Seconds = Annotated[float, limits(minimum=0)]
Engine = Annotated[
    str,
    limits(enum=["orchestrator", "docker"]),
    about("The orchestrator of the cluster: swarmd, or Docker's swarm mode."),
]


class _Part(Struct, kw_only=True, forbid_unknown_fields=True):
    """One JSON object."""


class BootSeconds(_Part):
    """The steps of the boot, one after another."""

    containers: Annotated[Seconds, about("Until all containers had started.")]
    answering: Annotated[Seconds, about("Then until every node's API responded.")]
    joined: Annotated[Seconds, about("Then until every node had joined the swarm.")]
    ready: Annotated[Seconds, about("Then until all nodes were Ready.")]
    total: Annotated[Seconds, about("The sum of the steps, from the first container start.")]


class ClusterSummary(_Part):
    """One cluster, and how it booted."""

    engine: Engine
    nodes: Annotated[int, limits(minimum=1)]
    managers: Annotated[int, limits(minimum=1)]
    docker_version: Annotated[str, about("The version of the Docker daemon in the nodes.")]
    boot_seconds: BootSeconds


class ServiceSummary(_Part):
    """The service as it was deployed."""

    image: str
    replicas: Count


class Policy(_Part):
    """The policy of the service's first update during the load; without one, its policy when the load began."""

    order: Annotated[str, limits(enum=["stop-first", "start-first"])]
    parallelism: Annotated[Count, about("How many tasks are updated at a time; 0 means all.")]
    delay_seconds: Seconds
    monitor_seconds: Annotated[
        Seconds, about("How long a new task is monitored for failure; 0 is the engine's default.")
    ]
    failure_action: Annotated[str, limits(enum=["pause", "continue", "rollback"])]
    max_failure_ratio: Annotated[float, limits(minimum=0, maximum=1)]


class ClassCounts(_Part, rename="kebab"):
    """The number of requests in each class. Every request is in exactly one class."""

    answered: Annotated[Count, about("A complete response of the service with an expected status.")]
    http_error: Annotated[
        Count,
        about("A response with another status, not in HTTP, or without a version when others name one."),
    ]
    refused: Annotated[Count, about("No connection: refused, no route, or an unknown host name.")]
    reset: Annotated[Count, about("The connection was reset, at any stage.")]
    closed_early: Annotated[Count, about("The connection was closed before the first byte of a response.")]
    truncated: Annotated[Count, about("The response was incomplete.")]
    timed_out: Annotated[Count, about("The connection or the response timed out.")]
    duplicate: Annotated[Count, about("The service completed the request more than once.")]
    unsent: Annotated[Count, about("The request was never sent, which makes the run invalid.")]

    def __getitem__(self, request_class: str) -> int:
        """The count of a class by its name in the ledger, such as `http-error`."""
        count: int = getattr(self, request_class.replace("-", "_"))
        return count


class ReplacementSummary(_Part):
    """One slot's change from an old task to a new one."""

    slot: str
    started: float
    finished: float


class OperationSummary(_Part):
    """An update, a scale or a drain, until the cluster had converged; or a fault."""

    name: str
    started: float
    seconds: Annotated[Seconds | None, about("Null for a fault that could not be healed.")]
    is_fault: bool
    replacements: list[ReplacementSummary]


class PhaseSummary(_Part):
    """A span of the run during which the same operations were in progress."""

    name: str
    started: float
    seconds: Seconds
    requests_started: Count


class ControlSummary(_Part):
    """The requests to a static server on the same network; a failure makes the run invalid."""

    asked: Count
    failed: Count
    slowest_seconds: Seconds


class HeldSummary(_Part):
    """The requests that the HTTP ingress held until there was a task for them."""

    requests: Annotated[int, limits(minimum=1)]
    longest_seconds: Seconds


class WebSocketsSummary(_Part):
    """The WebSockets or streams that were held open during the update, one for each client."""

    clients: Count
    clients_cut: Annotated[Count, about("How many clients were cut off, at least once.")]
    kinds: Annotated[
        dict[str, Annotated[int, limits(minimum=1)]],
        about(
            "How they were cut: closed-1001 with a close code, dropped without a close frame, reset, silent or ended."
        ),
    ]
    longest_gap_seconds: Annotated[Seconds, about("The longest time that a client was disconnected.")]
    away: Annotated[Count, about("How many clients had not reconnected when the run ended.")]


class LimitSummary(_Part):
    """One limit of the run's loss budget, with the measured value."""

    key: Annotated[str, about("lost, p99, refused, ..., as the option names them.")]
    allowed: Annotated[float, limits(minimum=0), about("The maximum; times in seconds.")]
    seen: Annotated[float | None, about("Null if the run could not measure it, which breaks the limit.")]
    kept: bool
    text: str


class LossSummary(_Part):
    """One lost request."""

    request_id: str
    request_class: str = field(name="class")
    kind: Annotated[str, about("How exactly: reset-fresh, reset-reused, reset-mid-body, ...")]
    phase: Annotated[str, about("The phase in which the request ended.")]
    received_by: Annotated[list[str], about("task@node")]
    finished_by: Annotated[list[str], about("task@node")]
    story: str


class CauseSummary(_Part):
    """The cause of several losses."""

    cause: Annotated[str, about("A fixed string for existing programs; new ones should match on code.")]
    count: Annotated[int, limits(minimum=1)]
    requests: Annotated[list[str], about("The ids of a few of them.")]
    advice: str
    compose: Annotated[str, about("Lines for a compose file that prevent it; empty where there are none.")]
    code: Annotated[str, about("A stable identifier of the cause.")] = ""
    message: Annotated[str, about("The cause as reports show it; the wording may change.")] = ""
    first: Annotated[str, about("The first failed response and its version, if known.")] | UnsetType = UNSET
    service: Annotated[str, about("The service to fix, if others than the measured one changed.")] | UnsetType = UNSET


class FindingSummary(_Part):
    """A reason why a run is invalid or unproven, or a limit of what it shows."""

    code: Annotated[str, about("A stable identifier, such as no-change-seen.")]
    severity: Annotated[str, limits(enum=["invalid", "unproven", "caveat", "note"])]
    message: str


class LossGroupSummary(_Part):
    """Similar losses."""

    what: Annotated[str, about("The request, and how it failed.")]
    count: Annotated[int, limits(minimum=1)]
    first: Annotated[float, about("When the first of them ended.")]
    last: Annotated[float, about("When the last of them ended.")]
    examples: Annotated[list[str], about("The details of the first requests.")]
    due: Annotated[float, about("When the first of them was scheduled.")] | UnsetType = UNSET


class RoutesSummary(_Part):
    """The routes that a release was tested with."""

    count: Count
    names: Annotated[list[str], about("The method and the path of the first few.")]


class RunSummary(_Part, kw_only=True):
    """One load on one service."""

    engine: Engine | UnsetType = UNSET
    """A run on a URL has no engine, service or policy."""
    docker_version: (
        Annotated[str, about("The version of Docker in the nodes; several are separated by commas.")] | UnsetType
    ) = UNSET
    scenario: Annotated[
        str,
        about("The test: its file and name, with the folders only if another test of the session has the same name."),
    ]
    test: Annotated[str, about("The full node id of that test.")]
    load: Annotated[str, about("The name of the load within that test.")]
    folder: Annotated[str, about("The folder of its requests.jsonl, relative to this file.")]
    service: ServiceSummary | UnsetType = UNSET
    policy: Policy | UnsetType = UNSET
    users: Annotated[Count, about("The number of concurrent users; 0 in a load with a fixed rate.")]
    rate: Annotated[float | None, about("Requests per second; null in a load with a fixed number of users.")]
    requested: Count
    sent: Annotated[Count, about("`requested` minus `unsent`; always the sum of the other classes.")]
    lost: Annotated[Count, about("The sum of the classes from http-error to timed-out.")]
    classes: ClassCounts
    kinds: Annotated[
        dict[str, Annotated[int, limits(minimum=1)]],
        about("How the requests were lost; each name begins with its class, and the counts add up to `lost`."),
    ]
    versions: Annotated[list[str], about("The versions that responded.")]
    tasks: Annotated[
        list[TaskCounts],
        about("The requests of each task, by the service's log; empty without such a log."),
    ]
    longest_gap_seconds: Annotated[Seconds, about("The longest downtime.")]
    p50_seconds: Annotated[float | None, about("Latency of successful requests, by nearest rank.")]
    p99_seconds: Annotated[float | None, about("Latency of successful requests, by nearest rank.")]
    operations_seconds: Annotated[Seconds, about("The total duration of the operations, without faults.")]
    operations: Annotated[
        list[OperationSummary],
        about("The operations and faults during the load."),
    ]
    phases: list[PhaseSummary]
    valid: Annotated[bool, about("False if the run is invalid; violations has the reasons.")]
    violations: list[str]
    unproven: Annotated[
        list[str],
        about("What the run could not check; this does not make it invalid."),
    ]
    control: ControlSummary
    budget: Annotated[list[LimitSummary], about("Each limit of the run's loss budget.")]
    balance: str
    verdict: str
    losses: Annotated[list[LossSummary], about("At most the first 100; requests.jsonl has them all.")]
    causes: Annotated[list[CauseSummary], about("Why requests were lost, the most frequent cause first.")] = field(
        default_factory=list
    )
    held: HeldSummary | UnsetType = UNSET
    """This and the fields below are omitted if empty: older readers of this schema version do not know them."""
    address: Annotated[str, about("The URL of a watched deploy; else omitted.")] | UnsetType = UNSET
    seen_gap_seconds: (
        Annotated[
            Seconds, about("The shortest downtime that the run would detect with 95 % probability; else omitted.")
        ]
        | UnsetType
    ) = UNSET
    websockets: WebSocketsSummary | UnsetType = UNSET
    streams: WebSocketsSummary | UnsetType = UNSET
    loss_groups: (
        Annotated[list[LossGroupSummary], about("All lost requests, with similar ones grouped.")] | UnsetType
    ) = UNSET
    changes: Annotated[list[str], about("How successful responses differ since the change.")] | UnsetType = UNSET
    gaps: (
        Annotated[
            list[str],
            about("Why a valid run proves nothing about the update, such as one that replaced no task; else omitted."),
        ]
        | UnsetType
    ) = UNSET

    findings: list[FindingSummary] | UnsetType = UNSET
    status: Annotated[str, about("passed, over-budget, unproven, invalid or change-failed.")] | UnsetType = UNSET
    routes: Annotated[RoutesSummary, about("Omitted unless the old version is a git ref.")] | UnsetType = UNSET
    audits: Audits | UnsetType = UNSET
    problems: Annotated[list[Problem], about("Everything that went wrong, by root cause, worst first.")] = field(
        default_factory=list
    )
    conclusion: Conclusion | UnsetType = UNSET
    expected: Annotated[bool, about("The run is over budget, as its test expects; else omitted.")] | UnsetType = UNSET
    test_failed: (
        Annotated[bool, about("Whether its test failed or was interrupted; omitted in a command.")] | UnsetType
    ) = UNSET
    regressions: Annotated[list[str], about("How it is worse than the baseline; else omitted.")] | UnsetType = UNSET
    accepted_lost: Annotated[Count, about("The part of `lost` in an accepted downtime, if any.")] | UnsetType = UNSET

    @property
    def concluded(self) -> Conclusion:
        """Reports are made only of this version's runs, which all have a conclusion."""
        assert self.conclusion is not UNSET
        return self.conclusion

    @property
    def has_change_failed(self) -> bool:
        """Whether the update or the deploy command failed, or was rolled back, whatever the run lost."""
        return self.status == "change-failed"

    @property
    def is_unproven(self) -> bool:
        """Whether the run is valid and its count of losses says nothing about the update."""
        return self.valid and bool(self.gaps)

    @property
    def broken(self) -> list[str]:
        """The limits of its budget that the run exceeded."""
        remark = " (expected by the test)" if self.expected else ""
        return [limit.text + remark for limit in self.budget if not limit.kept]


class FailureSummary(_Part):
    """The archive of a failed test's cluster."""

    test: Annotated[str, about("The full node id.")]
    archive: Annotated[str, about("The path of a tar.gz.")]
    missing: Annotated[list[str], about("What could not be collected, and why.")]
    digest: Annotated[str, about("What to read first: each manager's view and the ends of the logs.")]


class FailedTest(_Part):
    """A test that has failed, with or without a load; or a file that pytest could not collect."""

    test: Annotated[str, about("The full node id.")]
    stage: Annotated[str, limits(enum=["collect", "setup", "call", "teardown"])]
    error: Annotated[str, about("The start of the error's message, with secrets masked.")]
    file: Annotated[str, about("Relative to the checkout on GitHub, or else to the working directory.")]
    line: Annotated[int, limits(minimum=1)]
    commits: Annotated[list[str], about("A line for each version of the last stack from a git ref.")] = field(
        default_factory=list
    )

    @property
    def heading(self) -> str:
        if self.stage == "collect" and "::" in self.test:
            return "the test could not be collected"
        return {
            "collect": "the file could not be collected",
            "setup": "the test failed in its setup",
            "teardown": "the test failed in its teardown",
        }.get(self.stage, "the test failed")


class SearchFinding(_Part):
    """One cause with which histories of a search have failed."""

    search: Annotated[str, about("The test's node id without the history.")]
    cause: Annotated[str, about("The name by which the marker disturbances accepts it.")]
    title: str
    histories: Annotated[list[str], about("Each one's seed and steps, such as seed4-kill+scale.")]
    shrinking: Annotated[str, about("How far the printed test was shrunk, and how often it failed.")]
    printed_test: Annotated[str, about("The code of a test that repeats the failure, with secrets masked.")]


class ShutdownSummary(_Part):
    """One call of `Service.check_shutdown`."""

    test: Annotated[str, about("The full node id.")]
    result: ShutdownAudit


class OrchestrationSummary(_Part):
    """The DNS watches and leader failovers of one test that belong to none of its loads."""

    test: Annotated[str, about("The full node id.")]
    engine: Engine
    result: OrchestrationAudit
    operations: Annotated[list[OperationSummary], about("The operations and faults during them.")]
    test_failed: bool = False


class StepSummary(_Part):
    """One timed step, such as the boot, a deploy or a load's warm-up. Steps may overlap."""

    name: str
    test: Annotated[str, about("The full node id of the test that was running; empty in a command.")]
    started: Annotated[Seconds, about("Since the session or the command began.")]
    seconds: Seconds


class Summary(_Part):
    """The results of one session. Counts are integers; durations are seconds, timestamps seconds since the epoch."""

    schema_version: Annotated[
        int,
        limits(const=SCHEMA_VERSION),
        about("Increased when a reader of the old format would misread the new one."),
    ]
    created: Annotated[float, about("When this file was written.")]
    clusters: Annotated[list[ClusterSummary], about("The last cluster that was booted with each engine.")]
    runs: list[RunSummary]
    failures: Annotated[list[FailureSummary], about("The archives of failed tests' clusters.")]
    conclusion: Annotated[Conclusion | UnsetType, about("Only if there is nothing to release, and so no run.")] = UNSET
    shutdowns: Annotated[list[ShutdownSummary] | UnsetType, about("Omitted if there are none.")] = UNSET
    steps: Annotated[list[StepSummary] | UnsetType, about("Where the time went; omitted if there are none.")] = UNSET
    failed_tests: Annotated[list[FailedTest] | UnsetType, about("Omitted if there are none.")] = UNSET
    without_load: Annotated[list[OrchestrationSummary] | UnsetType, about("Omitted if there are none.")] = UNSET
    search_findings: Annotated[list[SearchFinding] | UnsetType, about("Omitted if there are none.")] = UNSET
    session_failure: Annotated[str | UnsetType, about("Why the exit status is not 0, if no test or run failed.")] = (
        UNSET
    )
