"""Which version gets each request at the one base URL, and when the tests at that URL prove nothing."""

import contextlib

import pytest

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.checks.release.plan import Layout
from pytest_swarm.checks.release.schedules.side_by_side.switch import Switch
from pytest_swarm.stack.client.transport import Upstream
from pytest_swarm.stack.client.versions import CopyFailed, Version
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.loopback import Copy, Loopback
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.notebook import send
from tests.unit.pytest_swarm.function_server import function_server

LAYOUT = Layout("shop:1", "shop:2", has_migration=True, is_disposable=True)


def responder(age):
    """Respond with the version. Only the new one has /new.js."""

    def respond(request):
        is_missing = (request.path, age) == ("/new.js", "old")
        media_type = "text/javascript" if request.path.endswith(".js") else "text/html"
        return 404 if is_missing else 200, {"Content-Type": media_type}, age

    return respond


@pytest.fixture
def backend():
    def start(version, _):
        port = servers.enter_context(function_server(responder("old" if version == 1 else "new")))
        return Version(f"shop:{version}", Upstream("127.0.0.1", port))

    with contextlib.ExitStack() as servers:
        yield Loopback(LAYOUT, start, [], lambda _: None)


@pytest.fixture
def switch(backend):
    with contextlib.closing(Switch(backend, ())) as running:
        yield running


def versions(switch, combination, *requests):
    switch.select(combination)
    return " ".join(send(switch.base_url, *request.split())[1].decode() for request in requests)


@pytest.mark.parametrize(
    ("combination", "expected"),
    [
        (None, "old old old old"),
        (Combination.OLD, "old old old old"),
        (Combination.NEW, "new new new new"),
        (Combination.NEW_WRITES, "new new old old"),
        (Combination.OLD_WRITES, "old old new new"),
        (Combination.ALTERNATING_OLD, "old new old new"),
        (Combination.ALTERNATING_NEW, "new old new old"),
        (Combination.OLD_RESTARTED, "old old old old"),
        (Combination.UPDATED, "new new new new"),
        (Combination.OLD_WEB, "old old old old"),
        (Combination.ROLLED_BACK, "old old old old"),
    ],
)
def test_the_combination_chooses_the_version(switch, combination, expected):
    assert versions(switch, combination, "POST /a", "DELETE /a", "GET /a", "GET /b") == expected
    assert (switch.requests, switch.is_migrated) == (4, combination is not None)


@pytest.mark.parametrize("assets", [1, 2, 3])
def test_pages_alternate_however_many_assets_they_load_from_their_own_version(switch, assets):
    page = ["GET /", *["GET /app.js"] * assets]

    served = versions(switch, Combination.ALTERNATING_OLD, *page, *page)

    assert served.split() == ["old"] * len(page) + ["new"] * len(page)
    assert switch.last_requests() == ["old GET / 200", "new GET / 200"]


@pytest.mark.parametrize(
    ("combination", "expected"), [(Combination.NEW_WRITES, "old new"), (Combination.OLD, "old old")]
)
def test_only_in_a_split_does_the_other_version_serve_a_missing_asset(switch, combination, expected):
    assert versions(switch, combination, "GET /", "GET /new.js") == expected


def test_each_step_of_the_release_is_taken_once_and_only_when_it_is_needed(switch, backend):
    for combination in (Combination.OLD, Combination.NEW, Combination.NEW_WRITES):
        switch.select(combination)
    assert backend.steps == ["migrate", "start new"]

    switch.select(Combination.ROLLED_BACK)
    assert backend.steps[2:] == ["update", "rollback"]


def test_a_copy_that_does_not_start_is_never_replaced_by_the_other_version(switch, backend):
    backend.start = lambda **_: Copy(CopyFailed("it has exited"))

    for combination in (Combination.NEW, Combination.NEW_WRITES):
        with pytest.raises(CopyFailed, match=r"the tests cannot run .*: it has exited"):
            switch.select(combination)


@pytest.mark.parametrize(
    ("is_reached", "judged", "missing"),
    [
        (True, [True], []),
        (True, [True, False], []),
        (True, [False], ["tests-not-judged"]),
        (False, [True], ["not-reached"]),
    ],
)
def test_a_pass_needs_a_judged_test_whose_requests_have_arrived(switch, backend, is_reached, judged, missing):
    backend.was_reached = lambda: is_reached
    for is_judged in judged:
        versions(switch, Combination.NEW_WRITES, "GET /")
        switch.note_test("test_home", Combination.NEW_WRITES, is_judged=is_judged)

    assert [finding.code for finding in switch.missing_evidence()] == missing
