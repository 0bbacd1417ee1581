"""What a session reports, as types: `summary.json`, and what goes with it to the process that writes the report.

`summary.schema.json` is generated from the classes below: run `make reference` after a change. They are msgspec's
Structs, because msgspec turns them into plain data for JSON and for pytest-xdist, back again, and into a schema.
"""

from __future__ import annotations

from typing import Annotated, Any

from msgspec import UNSET, Meta, Struct, UnsetType, field

from pytest_swarm.analysis.ledger import TaskCounts

# Raise it whenever a reader of the old form would misread the new one.
SCHEMA_VERSION = 3


def about(description: str) -> Meta:
    """Describe a field in the schema."""
    return Meta(description=description)


def limits(**keywords: Any) -> Meta:
    """Limit a field in the schema alone. With msgspec's own limits, one odd figure would cost a worker its report."""
    return Meta(extra_json_schema=keywords)


Count = Annotated[int, limits(minimum=0)]
Seconds = Annotated[float, limits(minimum=0)]
Engine = Annotated[
    str,
    limits(enum=["orchestrator", "docker"]),
    about("What orchestrated the cluster: ours, or Docker's own swarm mode."),
]


class _Part(Struct, kw_only=True, forbid_unknown_fields=True):
    """One JSON object."""


class BootSeconds(_Part):
    """The steps of the boot, one after another."""

    containers: Annotated[Seconds, about("Until all containers had started.")]
    answering: Annotated[Seconds, about("Then until every node's API answered.")]
    joined: Annotated[Seconds, about("Then until every node had joined the swarm.")]
    ready: Annotated[Seconds, about("Then until all nodes were Ready.")]
    total: Annotated[Seconds, about("The sum of the steps, from the first container start.")]


class ClusterSummary(_Part):
    """One cluster, and how it booted."""

    engine: Engine
    nodes: Annotated[int, limits(minimum=1)]
    managers: Annotated[int, limits(minimum=1)]
    docker_version: Annotated[str, about("Of the Docker daemon in the nodes.")]
    boot_seconds: BootSeconds


class ServiceSummary(_Part):
    """The service as it was deployed."""

    image: str
    replicas: Count


class Policy(_Part):
    """How the service was updated, as its specification said when the load began."""

    order: Annotated[str, limits(enum=["stop-first", "start-first"])]
    parallelism: Annotated[Count, about("0 is all tasks at once.")]
    delay_seconds: Seconds
    monitor_seconds: Annotated[Seconds, about("0 leaves it to the engine.")]
    failure_action: Annotated[str, limits(enum=["pause", "continue", "rollback"])]
    max_failure_ratio: Annotated[float, limits(minimum=0, maximum=1)]


class ClassCounts(_Part, rename="kebab"):
    """How many requests ended in which way. Every request is in exactly one class."""

    answered: Annotated[Count, about("A complete 2xx answer of the service itself.")]
    http_error: Annotated[
        Count,
        about("A complete answer with another status, not in HTTP, or without a version when others name one."),
    ]
    refused: Annotated[Count, about("No connection: nobody listens, no route, or no such name.")]
    reset: Annotated[Count, about("The connection was reset, at whatever stage.")]
    closed_early: Annotated[Count, about("Closed in good order before the first byte of an answer.")]
    truncated: Annotated[Count, about("The answer began and ended too soon.")]
    timed_out: Annotated[Count, about("No connection or no answer in time.")]
    duplicate: Annotated[Count, about("The service finished it more than once, whatever the client saw.")]
    unsent: Annotated[Count, about("It never left the client; such a run is invalid.")]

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
    """A span of the run in which the same operations went on."""

    name: str
    started: float
    seconds: Seconds
    requests_started: Count


class ControlSummary(_Part):
    """What a static responder on the same network answered meanwhile; a failure makes the run invalid."""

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
            "How they were cut: closed-1001 with the server's own code, dropped without a word, reset, silent or ended."
        ),
    ]
    longest_gap_seconds: Annotated[Seconds, about("The longest time that a client was without one.")]
    away: Annotated[Count, about("How many clients had not come back when the run ended.")]


class LimitSummary(_Part):
    """One limit of the run's loss budget, and what was seen."""

    key: Annotated[str, about("lost, p99, refused, ..., as the option names them.")]
    allowed: Annotated[float, limits(minimum=0), about("The most that was allowed; times in seconds.")]
    seen: Annotated[float | None, about("Null when the run could not show it, which breaks the limit.")]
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
    """What several losses come from."""

    cause: Annotated[str, about("One sentence, such as: a task was stopped with requests in hand.")]
    count: Annotated[int, limits(minimum=1)]
    requests: Annotated[list[str], about("The ids of a few of them.")]
    advice: str
    compose: Annotated[str, about("Lines for a compose file that prevent it; empty where there are none.")]
    first: Annotated[str, about("What the first of them got, and from which version; else left out.")] | UnsetType = (
        UNSET
    )


class LossGroupSummary(_Part):
    """Losses that read alike."""

    what: Annotated[str, about("What was asked for, and what came instead.")]
    count: Annotated[int, limits(minimum=1)]
    first: Annotated[float, about("When the first of them ended.")]
    last: Annotated[float, about("When the last of them ended.")]
    examples: Annotated[list[str], about("The stories of the first ones.")]


class RunSummary(_Part, kw_only=True):
    """One load on one service."""

    engine: Engine | UnsetType = UNSET
    """A run of `swarm-rollout watch` has none, no service and no policy: it knows an address only."""
    scenario: Annotated[
        str,
        about("The test: its file and name, with the folders only if another test of the session has the same name."),
    ]
    test: Annotated[str, about("The whole node id of that test, which no other test has.")]
    load: Annotated[str, about("Its name within that test, and the beginning of its request ids.")]
    folder: Annotated[str, about("Where its requests.jsonl is, beside this file.")]
    service: ServiceSummary | UnsetType = UNSET
    policy: Policy | UnsetType = UNSET
    users: Annotated[Count, about("0 in an open load.")]
    rate: Annotated[float | None, about("Requests due each second in an open load; null in a closed one.")]
    requested: Count
    sent: Annotated[Count, about("requested less unsent; always the sum of the other classes.")]
    lost: Annotated[Count, about("The sum of the classes from http-error to timed-out.")]
    classes: ClassCounts
    kinds: Annotated[
        dict[str, Annotated[int, limits(minimum=1)]],
        about("How the lost requests got lost; each name begins with its class, and the sum is lost."),
    ]
    versions: Annotated[list[str], about("The versions that answered.")]
    tasks: Annotated[
        list[TaskCounts],
        about("What each task did by the service's own log; empty where it keeps none."),
    ]
    longest_gap_seconds: Annotated[Seconds, about("The longest time without any answer.")]
    p50_seconds: Annotated[float | None, about("Nearest rank, of the answered requests.")]
    p99_seconds: Annotated[float | None, about("Nearest rank, of the answered requests.")]
    operations_seconds: Annotated[Seconds, about("For how long any operation went on, faults not counted.")]
    operations: Annotated[
        list[OperationSummary],
        about("What was done to the cluster during the load, until it had converged, and what was broken."),
    ]
    phases: list[PhaseSummary]
    valid: Annotated[bool, about("False when the run proves nothing; violations says why.")]
    violations: list[str]
    unproven: Annotated[
        list[str],
        about("What this service cannot show, however the run went; it does not make the run invalid."),
    ]
    control: ControlSummary
    budget: Annotated[list[LimitSummary], about("Each limit of the run's loss budget.")]
    balance: str
    verdict: str
    losses: Annotated[list[LossSummary], about("At most the first 100; requests.jsonl has them all.")]
    causes: Annotated[list[CauseSummary], about("Why requests got lost, the most frequent cause first.")] = field(
        default_factory=list
    )
    held: HeldSummary | UnsetType = UNSET
    """Left out if there are none: not every reader of this schema version knows it."""
    address: Annotated[str, about("The URL that `swarm-rollout watch` asked; else left out.")] | UnsetType = UNSET
    seen_gap_seconds: (
        Annotated[
            Seconds, about("How long a gap during the update had to be to be seen 19 times out of 20; else left out.")
        ]
        | UnsetType
    ) = UNSET
    websockets: WebSocketsSummary | UnsetType = UNSET
    """Left out if none were held."""
    streams: WebSocketsSummary | UnsetType = UNSET
    """The streams of events that were held; left out if there were none."""
    loss_groups: (
        Annotated[list[LossGroupSummary], about("All lost requests, with those that read alike in one group.")]
        | UnsetType
    ) = UNSET
    changes: (
        Annotated[list[str], about("What is different for clients since the change, though they were answered.")]
        | UnsetType
    ) = UNSET
    gaps: (
        Annotated[
            list[str],
            about("Why a valid run proves nothing about the update, such as one that replaced no task; else left out."),
        ]
        | UnsetType
    ) = UNSET

    @property
    def is_unproven(self) -> bool:
        """Whether the run is valid and its count of losses says nothing about the update."""
        return self.valid and bool(self.gaps)

    @property
    def notes(self) -> list[str]:
        """What the run cannot show, without what its verdict says already."""
        return [each for each in self.unproven if each not in self.verdict]

    @property
    def broken(self) -> list[str]:
        """The limits of its budget that the run did not keep, each with what was seen."""
        return [limit.text for limit in self.budget if not limit.kept]


class FailureSummary(_Part):
    """The archive of a failed test's cluster."""

    test: Annotated[str, about("The whole node id.")]
    archive: Annotated[str, about("The path of a tar.gz.")]
    missing: Annotated[list[str], about("What could not be had, and why.")]
    digest: Annotated[str, about("What to read first: each manager's view and the ends of the logs.")]


class Summary(_Part):
    """The figures of one pytest session. Counts are integers; times are seconds, moments seconds since the epoch."""

    schema_version: Annotated[
        int,
        limits(const=SCHEMA_VERSION),
        about("Raised when a reader of the old form would misread the new one."),
    ]
    created: Annotated[float, about("When this file was written.")]
    clusters: Annotated[list[ClusterSummary], about("On each engine the cluster that was booted last.")]
    runs: list[RunSummary]
    failures: Annotated[list[FailureSummary], about("The archives of failed tests' clusters.")]


class Drawing(_Part):
    """The figure of one run, packed, and the moment in seconds since the epoch that it counts from."""

    origin: float
    figure: str


class Outcome(_Part):
    """What one process has to report."""

    summary: Summary
    drawings: list[Drawing]
    """Of the summary's runs, in their order. Empty if no page is to be written."""
    annotations: list[str]
    """GitHub's, all of them."""
    not_archived: list[str]
    """Why a failure has no archive: lines for the terminal."""
    hints: list[str]
    """How to enter the clusters that were kept: lines for the terminal."""

    @property
    def is_empty(self) -> bool:
        """Whether there was neither a cluster, nor a load, nor a failure to tell of."""
        summary = self.summary
        return not (summary.clusters or summary.runs or summary.failures or self.not_archived)
