"""Clients are deterministic for a seed, contend for objects, and update only values that they have read."""

from collections import Counter

from tests.consistency.history import Action, Operation, Outcome
from tests.consistency.workload import CONFIG, NETWORK, OPERATIONS_PER_NAME, Client, Kind, Names, Response, operation_of

NODE = Kind("node", can_be_removed=False, only_clients_write=False, names=("n4",))


def run_client(client: Client, count: int, response: Response) -> list[Operation]:
    operations = []
    for moment in range(count):
        request = client.next_request()
        operations.append(operation_of(request, response, client.name, moment, moment + 0.5))
        client.learn(operations[-1])
    return operations


def test_same_seed_gives_the_same_requests() -> None:
    seen = Response(Outcome.OK, value="a", version=3)
    runs = [run_client(Client("c", 5, Names([CONFIG, NETWORK, NODE], "run")), 200, seen) for _ in range(2)]
    assert runs[0] == runs[1]
    assert runs[0] != run_client(Client("c", 6, Names([CONFIG, NETWORK, NODE], "run")), 200, seen)


def test_update_names_the_value_and_version_last_read() -> None:
    operations = run_client(Client("c", 1, Names([CONFIG], "run")), 300, Response(Outcome.OK, value="a", version=3))
    updates = [operation for operation in operations if operation.action is Action.UPDATE]
    assert updates
    assert {(operation.expected, operation.version) for operation in updates} == {("a", 3)}
    assert len({operation.value for operation in updates}) == len(updates)


def test_unsupported_operations_are_not_requested() -> None:
    names = Names([NETWORK, NODE], "run")
    actions: Counter[tuple[str, Action]] = Counter()
    for value in ("a", None):
        for operation in run_client(Client(f"c{value}", 1, names), 400, Response(Outcome.OK, value=value, version=3)):
            actions[operation.key.split()[0], operation.action] += 1
    assert not actions["network", Action.UPDATE]
    assert not actions["node", Action.CREATE] + actions["node", Action.REMOVE]
    assert actions["network", Action.CREATE]
    assert actions["network", Action.REMOVE]
    assert actions["node", Action.UPDATE]


def test_read_only_client_only_reads() -> None:
    client = Client("c", 1, Names([CONFIG], "run"), read_only=True)
    operations = run_client(client, 100, Response(Outcome.OK, value="a", version=3))
    assert {operation.action for operation in operations} == {Action.READ}


def test_generated_names_are_retired_and_fixed_names_are_not() -> None:
    names = Names([CONFIG, NODE], "run", names_per_kind=1)
    operations = Counter(operation.key for operation in run_client(Client("c", 1, names), 600, Response(Outcome.OK)))
    assert operations["node n4"] > OPERATIONS_PER_NAME
    assert len(operations) > 3
    assert max(count for key, count in operations.items() if key.startswith("config")) == OPERATIONS_PER_NAME
    assert {f"{kind.name} {name}" for kind, name in names.all} == set(operations)
