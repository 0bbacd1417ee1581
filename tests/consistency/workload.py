"""The seeded client workload, which is the same for a real and a simulated cluster.

It uses no clock and no I/O. Clients share a few names to create contention. A name is retired after some operations,
because the cost of checking an object's history grows faster than its length.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from random import Random

from tests.consistency.history import Action, FailureReason, Operation, Outcome

OPERATIONS_PER_NAME = 80
_READ_RATIO = 0.4
"""The fraction of reads among a writer's operations on a known object."""
_REMOVE_RATIO = 0.15
"""The fraction of removals among its writes."""
_CREATE_PROBABILITY = 0.7
"""The probability that a client creates an object that it saw as absent, instead of reading again."""


@dataclass(frozen=True, slots=True)
class Kind:
    """An object kind and the operations that it supports."""

    name: str
    can_be_updated: bool = True
    can_be_removed: bool = True
    """If false, the object always exists and clients never create it."""
    only_clients_write: bool = True
    """Whether only clients change the object; see `register.after`."""
    names: Sequence[str] = ()
    """Fixed object names; empty if names are generated."""


CONFIG = Kind("config")
SECRET = Kind("secret")
SERVICE = Kind("service", only_clients_write=False)
NETWORK = Kind("network", can_be_updated=False, only_clients_write=False)


@dataclass(frozen=True, slots=True)
class Request:
    """A request to the cluster; the fields match those of `Operation`."""

    kind: Kind
    name: str
    action: Action
    value: str | None = None
    expected: str | None = None
    version: int | None = None

    @property
    def key(self) -> str:
        """The object's key in the history."""
        return f"{self.kind.name} {self.name}"


@dataclass
class Names:
    """The object names in use, a few per kind."""

    kinds: Sequence[Kind]
    run: str
    """The prefix of generated names, which is unique per run on a cluster."""
    names_per_kind: int = 2
    _uses: dict[str, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._current = {kind.name: list(kind.names) for kind in self.kinds}
        self._made = 0
        for kind in self.kinds:
            while len(self._current[kind.name]) < self.names_per_kind and not kind.names:
                self._current[kind.name].append(self._make(kind))

    def pick(self, rng: Random) -> tuple[Kind, str]:
        """Pick a kind and one of its names."""
        kind = rng.choice(self.kinds)
        names = self._current[kind.name]
        position = rng.randrange(len(names))
        name = names[position]
        self._uses[name] = self._uses.get(name, 0) + 1
        if self._uses[name] >= OPERATIONS_PER_NAME and not kind.names:
            names[position] = self._make(kind)
        return kind, name

    @property
    def all(self) -> list[tuple[Kind, str]]:
        """Every name that was ever picked."""
        kinds = {kind.name: kind for kind in self.kinds}
        fixed = {name: kind for kind in self.kinds for name in kind.names}
        return [(fixed.get(name) or kinds[name.split("-")[1]], name) for name in self._uses]

    def _make(self, kind: Kind) -> str:
        self._made += 1
        return f"{self.run}-{kind.name}-{self._made}"


class Client:
    """A client that updates the value that it last read.

    A read-only client is never blocked by a leader that cannot commit, so it observes that leader's stale reads.
    """

    def __init__(self, name: str, seed: int | str, names: Names, *, read_only: bool = False) -> None:
        self.name = name
        self.read_only = read_only
        self.rng = Random(f"client {seed} {name}")
        self._names = names
        self._written = 0
        self._known: dict[str, Operation] = {}
        """The last read of each object, until the client's next operation on it."""

    def next_request(self) -> Request:
        kind, name = self._names.pick(self.rng)
        known = self._known.get(f"{kind.name} {name}")
        if known is None or self.read_only or self.rng.random() < _READ_RATIO:
            return Request(kind, name, Action.READ)
        if known.value is None:
            return (
                self._create(kind, name)
                if self.rng.random() < _CREATE_PROBABILITY
                else Request(kind, name, Action.READ)
            )
        if kind.can_be_removed and (not kind.can_be_updated or self.rng.random() < _REMOVE_RATIO):
            return Request(kind, name, Action.REMOVE)
        return Request(kind, name, Action.UPDATE, self._new_value(), known.value, known.version)

    def learn(self, operation: Operation) -> None:
        """Record the result of an operation."""
        self._known.pop(operation.key, None)
        if operation.action is Action.READ and operation.outcome is Outcome.OK:
            self._known[operation.key] = operation

    def _create(self, kind: Kind, name: str) -> Request:
        if not kind.can_be_removed:
            return Request(kind, name, Action.READ)
        return Request(kind, name, Action.CREATE, self._new_value())

    def _new_value(self) -> str:
        self._written += 1
        return f"{self.name}.{self._written}"


@dataclass(frozen=True, slots=True)
class Response:
    """The result of a request."""

    outcome: Outcome
    value: str | None = None
    """The value that a read returned."""
    version: int | None = None
    """The version that a read returned."""
    reason: FailureReason | None = None
    note: str = ""


def operation_of(
    request: Request, response: Response, client: str, invoked: float, completed: float, *, is_final: bool = False
) -> Operation:
    """Build the history entry; the times are as in `Operation`."""
    is_read = request.action is Action.READ
    return Operation(
        client=client,
        key=request.key,
        action=request.action,
        invoked=invoked,
        completed=float("inf") if response.outcome is Outcome.INFO else completed,
        outcome=response.outcome,
        value=response.value if is_read else request.value,
        expected=request.expected,
        version=response.version if is_read else request.version,
        reason=response.reason,
        is_final=is_final,
        note=response.note,
    )


def only_clients_write(kinds: Sequence[Kind]) -> Mapping[str, bool]:
    """The flag of each kind by name, for `checker.check`."""
    return {kind.name: kind.only_clients_write for kind in kinds}
