"""What the plugin orders, and what a sweep returns. Each travels as one JSON file. Pure."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Collection, Mapping, Sequence
from http import HTTPStatus
from typing import NamedTuple

from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.user_file.reports import Read, TaskError

ORDER_FILE = "sweep-order.json"
RESULT_FILE = "sweep.json"
"""Has credentials, so the plugin removes it from the results."""
START = "on_start"
"""The last part of the name of a step that starts a user or a task set."""
TASK_SECONDS = 20.0
SWEEP_SECONDS = 300.0
"""The users of a sweep run side by side. If they need longer, the sweep has no result."""
FAILING_SECONDS = 60.0
"""A user gives up once the tasks that used to work have failed for this long in one sweep. So do the revisits."""


class Offer(NamedTuple):
    """One generated request, as a crawl has chosen it."""

    user: int
    batch: int
    """Neighbours with one number are sent at once."""
    route: str
    """Of a form, its key."""
    url: str
    """Unmasked. Of a form, that of its page."""
    is_form: bool = False
    is_lead: bool = False
    """Whether its URL is sent as it is, also if nothing offers it."""
    works: bool = False
    """Whether it has worked in the control. If it fails now, it is repeated."""
    repetitions: int = 0
    """How often it is repeated anyway."""
    source: str = ""
    """The unmasked URL of the response that has linked it."""
    codes: str = ""
    """The formats of the codes that its crawl has found, with spaces. A twin may have too few records to find them."""


@dataclasses.dataclass(frozen=True)
class Order:
    """One sweep. An order without cohorts and without `revisits` only lists the tasks."""

    number: int = 0
    cohorts: Sequence[str] = ()
    """Each cohort has users of each class. An unknown name starts new users, and a known one brings them back."""
    leaving: str = ""
    """The cohort that never returns. Unless it is the teacher, it saves an extra user for a task such as a logout."""
    skipped: Sequence[str] = ()
    """The tasks that do not run. Neither does a user class without any other task."""
    teacher: str = ""
    """The cohort whose successful GET requests, and the assets of whose pages, are kept for revisits."""
    only_assets: bool = False
    """Whether only those assets are kept."""
    is_control: bool = False
    """The first such sweep divides each large class among several users, and the next undoes that where it matters.
    Such a crawl explores everything."""
    revisits: bool = False
    crawls: bool = False
    """Whether to send the generated requests of the `plan` instead, except to the `excluded` paths."""
    plan: Sequence[Offer] = ()
    known: Sequence[str] | None = None
    """If it is set, the crawl then explores all other routes and forms."""
    signs_in: bool = False
    """Whether new users run the tasks first, as for the first crawl."""
    reads_back: bool = False
    """Whether to read the records that the users have created instead, except at the `excluded` paths."""
    only_reads: bool = False
    """Whether it explores no forms."""
    keeps_bodies: bool = False
    destroys: bool = False
    """Whether it continues the first crawl with the requests that look dangerous."""
    excluded: Sequence[str] = ()
    target: str = ""
    """HOST:PORT of a copy that receives the entrance's requests."""
    switches: Mapping[str, int] = dataclasses.field(default_factory=dict)
    """The tasks that span two targets, each with the number of its requests that go to `target`."""
    second_target: str = ""
    """Receives the remaining requests of those tasks. Empty for the entrance, as `target` is."""
    follows_load: bool = False
    """Whether the sweep waits until the load's users have ended."""
    repeated: Sequence[str] = ()
    """A new user for each of these tasks repeats it. The result comes when all of them have begun."""
    redirects: bool = False
    """Whether those users go on, with their new connections to `target`. Any other order ends them, and gets their
    failed steps."""
    limit_factor: int = 1
    is_last: bool = False
    """Whether Locust may end now."""

    def to_json(self) -> str:
        return json.dumps(vars(self))

    @classmethod
    def from_json(cls, text: str) -> Order:
        fields = json.loads(text)
        return cls(**{**fields, "plan": [Offer(*offer) for offer in fields["plan"]]})


@dataclasses.dataclass
class Step:
    """One run of a task, such as `Agent.export`, or of an `on_start`."""

    cohort: str
    task: str
    records: list[ClientRecord] = dataclasses.field(default_factory=list)
    error: TaskError | None = None
    is_cut: bool = False
    """Whether it reached its time limit."""
    lacks_login: bool = False
    """Whether the file had no account for its user. After a user's start, it shares a session of the load."""
    may_need_sleeps: bool = False
    """Whether it failed only after a shortened sleep. The task then runs again with its own."""
    began: float = 0.0
    ended: float = 0.0

    @property
    def is_start(self) -> bool:
        return self.task.endswith(f".{START}")


@dataclasses.dataclass(frozen=True)
class Revisit:
    """A request for a URL that `task` has used earlier. `number` identifies the URL."""

    number: int
    task: str
    asset: str
    """The unmasked path of a script or a stylesheet; empty for any other URL."""
    record: ClientRecord
    path: str = dataclasses.field(default="", repr=False)
    """The unmasked path, which may name a stored file."""
    is_of_new_page: bool = False
    """Whether a page of the new version loads this asset."""


@dataclasses.dataclass(frozen=True)
class Generated:
    """A request for a link or an OpenAPI read, or a submitted form."""

    offer: Offer
    records: Sequence[ClientRecord]
    """One for each attempt. A form that its page no longer has is not sent."""
    has_worked: bool
    """Whether the first was a success."""
    is_offered: bool = True
    """Whether a response of this crawl has led to it."""
    body: str = dataclasses.field(default="", repr=False)
    """The unmasked start of the first response, if that is text."""

    @property
    def record(self) -> ClientRecord:
        """That of the first attempt."""
        return self.records[0]


class ReadRecord(NamedTuple):
    """One attempt to read a record that a request to `route` has `created` at some time."""

    route: str
    way: str
    created: float
    is_found: bool
    status: int = 0


@dataclasses.dataclass(frozen=True)
class Result:
    number: int
    tasks: Sequence[str]
    """All tasks of the file that its tags select, and that can send a request."""
    failure: str = ""
    reached_limit: str = ""
    """What a limit has left out. With a `failure`, that is the whole sweep."""
    own_loops: Sequence[str] = ()
    """The user classes that cannot be swept, because they override `run`."""
    steps: Sequence[Step] = ()
    revisits: Sequence[Revisit] = ()
    generated: Sequence[Generated] = ()
    """One for each request of the plan, unless a limit has cut that, and then those that were explored."""
    starts: Sequence[Generated] = ()
    """The reads of the Locust tasks, with which a crawl begins."""
    leads: Sequence[Offer] = dataclasses.field(default=(), repr=False)
    """After the load, its reads that a crawl should begin with."""
    reads: Sequence[Read] = dataclasses.field(default=(), repr=False)
    """A successful request of each route: of the load once it has ended, or of the users of a crawl."""
    is_out_of_time: bool = False
    """Whether the limit that a crawl has reached is its time."""
    has_records: bool = False
    """After the load, whether its users have created records that may be read back."""
    records: Sequence[ReadRecord] = ()
    offered: Sequence[str] = ()
    """All routes and forms that the crawl has seen."""
    secrets: Sequence[str] = dataclasses.field(default=(), repr=False)
    """The secrets that the users have sent, which a service may log."""

    def to_json(self) -> str:
        return json.dumps(self, default=lambda part: part.to_json() if isinstance(part, ClientRecord) else vars(part))

    @classmethod
    def from_json(cls, text: str) -> Result:
        fields = json.loads(text)
        for step in fields["steps"]:
            step["records"] = [ClientRecord.from_json(record) for record in step["records"]]
            step["error"] = step["error"] and TaskError(**step["error"])
        for sent in fields["revisits"]:
            sent["record"] = ClientRecord.from_json(sent["record"])
        for sent in (*fields["generated"], *fields["starts"]):
            sent["offer"] = Offer(*sent["offer"])
            sent["records"] = [ClientRecord.from_json(record) for record in sent["records"]]
        fields |= {name: [Generated(**sent) for sent in fields[name]] for name in ("generated", "starts")}
        fields["records"] = [ReadRecord(*read) for read in fields["records"]]
        fields["reads"] = [Read(**read) for read in fields["reads"]]
        fields["leads"] = [Offer(*offer) for offer in fields["leads"]]
        fields["steps"] = [Step(**step) for step in fields["steps"]]
        fields["revisits"] = [Revisit(**revisit) for revisit in fields["revisits"]]
        return cls(**fields)


def lacks_account(step: Step) -> bool:
    """Whether the file had no account left for the step's user."""
    error = step.error
    if step.is_start and error and (error.kind == "Empty" or error.message.startswith("pop from")) and step.records:
        return all(record.request_class == ANSWERED for record in step.records)
    return step.lacks_login


def is_rate_limited(step: Step) -> bool:
    return any(record.status == HTTPStatus.TOO_MANY_REQUESTS for record in step.records)


def class_of(task: str) -> str:
    return task.partition(".")[0]


def unrelated(tasks: Sequence[str], chosen: Collection[str]) -> list[str]:
    """Return the tasks that are neither chosen, nor in a task set with a chosen one, nor follow a chosen start."""
    starts = tuple(task.removesuffix(START) for task in chosen if task.endswith(f".{START}"))
    outermost = {tuple(task.split(".")[:2]) for task in chosen}
    return [task for task in tasks if tuple(task.split(".")[:2]) not in outermost and not task.startswith(starts)]


def start_of(task: str) -> str:
    """Return the name of the `on_start` of the task's user class."""
    return f"{class_of(task)}.{START}"
