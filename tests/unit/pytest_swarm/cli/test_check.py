"""What `check` says and returns, for every way in which an update can go. The swarm is nothing but a name."""

from __future__ import annotations

import argparse
import contextlib
import re
from collections.abc import Iterator, Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cli import check as module
from pytest_swarm.cli.check import Deployed, Wanted, check, require_replicas
from pytest_swarm.cli.check_verdict import LOST, UNPROVEN, as_options, verdict_of
from pytest_swarm.cli.request_options import add_request_options
from pytest_swarm.cluster.conditions import OperationFailed
from pytest_swarm.load import first_responses
from pytest_swarm import BudgetBroken, InvalidRun
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.translation import BadStack
from tests.unit.pytest_swarm.rollouts import books, load_run

BY = "web was updated to shop:2 by Docker's swarm mode in 10.0 s"
CRASH = OperationFailed("the update ended as paused: update paused due to failure of task z9ld")


def place(
    fates: dict[int, str], gaps: Sequence[str] = (), crash: Exception | None = None, invalid: str = "", doubt: str = ""
) -> Any:
    """A service whose update loses these of 300 requests."""
    ledger, update = books(300, fates)
    run: Any = load_run(ledger, [update])
    run.gaps = list(gaps)
    run.lost = ledger.lost
    run.doubt = doubt
    run.cluster.engine.title = "Docker's swarm mode"

    @contextlib.contextmanager
    def load(*_: object, **__: object) -> Iterator[Any]:
        run.has_ended = not invalid
        if invalid:
            raise InvalidRun(invalid)
        yield run
        if run.broken:
            raise BudgetBroken("the budget is broken")

    def update_service(**_: object) -> None:
        if crash is not None:
            raise crash

    load.runs = [run]  # type: ignore[attr-defined]
    service = SimpleNamespace(
        name="shop_web",
        update=update_service,
        longest_update=lambda: 100.0,
        kept_connections=lambda since: "",
    )
    session = SimpleNamespace(any_failed=None, progress=Progress(None))
    return contextlib.nullcontext(Deployed(session, service, None, load, {}, "shop:1", "shop:2"))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("place", "status", "lines"),
    [
        (place({}), 0, [f"{BY}: 0 of 300 lost in 1 update"]),
        (place({}, doubt="nobody knows"), 0, [f"{BY}: 0 of 300 lost in 1 update; nobody knows"]),
        (place({150: "reset"}), LOST, [f"{BY}: 1 of 300 lost"]),
        (
            place({}, ["no request reached web; use path="]),
            UNPROVEN,
            [f"{BY}: unproven: no request reached web; use --path (0 of 300 lost)"],
        ),
        (
            place({7: "reset"}, ["this kernel has no IPVS"]),
            UNPROVEN,
            [f"{BY}: unproven: this kernel has no IPVS (1 of 300 lost)"],
        ),
        (
            place({7: "reset", 8: "reset"}, crash=CRASH),
            LOST,
            [
                "the update of web to shop:2 by Docker's swarm mode failed after 10.0 s: 2 of 300 lost so far",
                str(CRASH),
            ],
        ),
        (
            place({}, invalid="no good answer came before the update: / answers 404; use path="),
            LOST,
            ["no good answer came before the update: / answers 404; use --path"],
        ),
    ],
    ids=["good", "good as far as is known", "lost", "unproven", "unproven and lost", "crashed", "invalid"],
)
def test_the_verdict_and_the_status(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], place: Any, status: int, lines: list[str]
) -> None:
    reported: list[Deployed] = []
    monkeypatch.setattr(module, "report", reported.append)

    assert check(place, Wanted((), "web", "shop:2", budget=Budget.parse("lost=0"))) == status

    printed = capsys.readouterr()
    assert printed.out.splitlines() == lines
    # A zero is worth what could have been seen.
    assert (" would have been seen, 19 times out of 20\n" in printed.err) == (status == 0)
    # A failure has a report, too.
    (stack,) = reported
    assert stack.session.any_failed is bool(status)


@pytest.mark.parametrize(
    ("variables", "chosen", "helps"),
    [
        ({}, {}, True),
        ({"CI": "true"}, {}, False),
        ({}, {"reuse": "shop"}, False),
        ({}, {"keep": "always"}, False),
    ],
    ids=["here", "a new machine each time", "done already", "the user's own plan"],
)
def test_what_makes_later_checks_quicker_is_said_where_it_helps(
    monkeypatch: pytest.MonkeyPatch, variables: dict[str, str], chosen: dict[str, Any], helps: bool
) -> None:
    monkeypatch.delenv("CI", raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    options: Any = SimpleNamespace(**{"reuse": None, "keep": "never"} | chosen)

    said = module._quicker(options, "shop", 7.6)

    assert said == ("with --reuse shop the cluster stays, and later checks save its boot: 8 s here" if helps else "")


def test_the_stack_of_somebody_else_is_not_updated() -> None:
    cluster: Any = SimpleNamespace(names_of_others=frozenset({"shop_web", "web"}))
    stack: Any = SimpleNamespace(name="shop", configuration={"services": {"web": {}, "db": {}}})

    with pytest.raises(BadStack, match="somebody has deployed shop_web on this cluster: remove that, or"):
        module._require_room(cluster, stack)


@pytest.mark.parametrize(
    "advice",
    [
        *(f"/ answers so; use {hint}" for hint in [*first_responses._HINTS.values(), first_responses._NO_HTTP]),
        "use scheme='http' if the service speaks no TLS, or port=",
        "/ answers 307; use path=, or expect=307 if that is right",
        "/ answers 200, without 'path=x'; use path=, or another contains=",
        "its certificate is not good for the URL; use insecure=True, or cacert=",
        "without a URL, leave out connect_to and cacert, or add url='https://shop.example/'",
        "a locustfile of your own says itself what it sends: leave out url and insecure",
        "an answer to HEAD contains nothing: leave out until, or the method",
        "headers has a value for A that cannot be sent: expected text of one line",
    ],
)
def test_every_advice_names_an_option_that_the_command_has(advice: str) -> None:
    parser = argparse.ArgumentParser()
    add_request_options(parser)
    known = set(re.findall(r"--([a-z-]+)", parser.format_help())) | {"port", "rate"}
    said = as_options(advice)

    options = re.findall(r"--([a-z-]+)", said)
    assert options, said
    assert set(options) <= known
    assert not re.search(r"\w=(?!x')", said), said
    assert not re.search(r"leave out \w", said), said


def test_two_versions_side_by_side_need_two_replicas() -> None:
    wanted = Wanted((), "web", "shop:2", hold=30.0)
    require_replicas(wanted, 2)
    require_replicas(wanted, None)
    require_replicas(Wanted((), "web", "shop:2"), 1)

    with pytest.raises(BadStack, match=r"^--hold needs two replicas or more, and web has 1: set deploy.replicas$"):
        require_replicas(wanted, 1)


def test_the_way_back_from_an_image_that_was_there_already_has_a_verdict() -> None:
    run = place({}).enter_result.loads.runs[0]
    run.operations = [Operation("update", 0.0, 1.0), Operation("update", 6.0, 7.0)]

    assert " to shop:2 by Docker's swarm mode in 1.0 s and back to shop:2 in 1.0 s: " in verdict_of(
        run, "web", "shop:2", "shop:2"
    )
