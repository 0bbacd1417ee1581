"""A run of `watch` that would prove nothing stops before the deploy, or is reported as unproven after it."""

from __future__ import annotations

import itertools
import json
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cli.main import main
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.cli.visited_server import Reply, visited_server
from tests.unit.pytest_swarm.scripted_server import scripted_server

OK = (200, "text/plain", "ok")


def watch(port: int, *command: str, after: str = "500ms", rate: str = "40") -> int:
    url = f"http://127.0.0.1:{port}/"
    return main(["watch", url, "--rate", rate, "--after", after, "--", *command])


def the_run() -> dict[str, Any]:
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    assert isinstance(run, dict)
    return run


def in_turn(*replies: Reply) -> Callable[[str], Reply]:
    turns = itertools.cycle(replies)
    return lambda _: next(turns)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("script", "complaint"),
    [
        (in_turn(OK, *[(429, "text/plain", "slow down")] * 3), "a rate limit rejected"),
        pytest.param(
            in_turn(*[OK] * 3, (503, "text/plain", "")),
            "if that is a rate limit, use --rate ",
            marks=pytest.mark.weekly,
        ),
        (in_turn(*[OK] * 9, (500, "text/plain", "")), "500): fix that first"),
        (in_turn((301, "", "https://127.0.0.1/")), "/ redirects to https://127.0.0.1/: use that URL"),
        pytest.param(in_turn((302, "", "/")), "/ redirects to itself: use --cookies", marks=pytest.mark.weekly),
        pytest.param(lambda path: (302, "", f"{path}a"), "/ redirects to", marks=pytest.mark.weekly),
    ],
    ids=["limit", "perhaps-a-limit", "errors", "elsewhere", "itself", "on-and-on"],
)
def test_no_deploy_starts_if_the_run_would_prove_nothing(
    capfd: pytest.CaptureFixture[str], script: Callable[[str], Reply], complaint: str
) -> None:
    with visited_server(script) as server:
        assert watch(server.port, "touch", "updated") == 6

    last = capfd.readouterr().err.splitlines()[-1]
    assert complaint in last
    assert last.endswith("; `touch updated` was NOT run")
    assert not Path("updated").exists()


@pytest.mark.integration
def test_errors_of_a_starting_service_are_tolerated() -> None:
    replies = itertools.chain([(500, "", "")] * 12, itertools.repeat(OK))
    with visited_server(lambda _: (200, "", "new") if Path("new").exists() else next(replies)) as server:
        assert watch(server.port, "touch", "new") == 0

    assert the_run()["lost"] == 0


@pytest.mark.integration
def test_a_redirect_within_the_origin_is_followed(capfd: pytest.CaptureFixture[str]) -> None:
    def script(path: str) -> Reply:
        return (302, "", "/login?next=/") if path == "/" else (200, "", f"version {1 + Path('new').exists()}")

    with visited_server(script) as server:
        assert watch(server.port, "touch", "new") == 0

    assert the_run()["sent"] == server.seen["/login"]
    assert "note: following the redirect from / to /login\n" in capfd.readouterr().err


@pytest.mark.integration
def test_a_command_that_changes_nothing_proves_nothing(capfd: pytest.CaptureFixture[str]) -> None:
    with visited_server(lambda _: OK) as server:
        assert watch(server.port, "true") == 6

    output, run = unwrapped(capfd.readouterr().out), the_run()
    assert output.startswith("UNPROVEN ")
    assert [each["title"] for each in run["problems"]] == ["No change was detected"]
    assert (
        f"raise --after, such as to 60s; if not, let the service send an X-Version header. 0 of {run['sent']} lost"
        in output
    )
    # The metrics are no evidence of a deploy.
    assert not [each for each in ("in 1 update", "latency", "would have been detected") if each in output]
    # On a busy machine, the latency may really rise.
    assert [each for each in run["conclusion"]["warnings"] if "as long as before" not in each] == []


@pytest.mark.weekly
def test_an_unchanged_version_is_named(capfd: pytest.CaptureFixture[str]) -> None:
    with scripted_server(lambda _: "ok") as server:
        assert watch(server.port, "true") == 6

    assert "raise --after, such as to 60s; all responses name version 7. " in unwrapped(capfd.readouterr().out)


@pytest.mark.integration
def test_a_deploy_that_outlasts_the_run_proves_nothing(capfd: pytest.CaptureFixture[str]) -> None:
    old_and_new = in_turn((200, "", "version 1"), (200, "", "version 2"))
    with visited_server(lambda path: old_and_new(path) if Path("new").exists() else (200, "", "version 1")) as server:
        # At this rate, every response is sampled. At a higher one, the last samples may all hit one version by chance.
        assert watch(server.port, "touch", "new", after="2s", rate="12") == 6

    output = unwrapped(capfd.readouterr().out)
    assert "1. Both the old and the new version were still responding when the run ended" in output
    assert "if not, a server has kept the old version. " in output


@pytest.mark.weekly
def test_a_hang_is_reported_as_downtime_although_nothing_is_lost(capfd: pytest.CaptureFixture[str]) -> None:
    def script(_: str) -> Reply:
        while Path("hung").exists():
            time.sleep(0.01)
        return OK

    with visited_server(script) as server:
        assert watch(server.port, "sh", "-c", "touch hung; sleep 1.5; rm hung") == 0

    output, errors = capfd.readouterr()
    assert " above)\n0 of " in output
    assert "\nwarning: downtime: 1." in errors
    assert (output + errors).count("downtime: ") == 1


@pytest.mark.integration
def test_a_service_that_stays_down_is_reported(capfd: pytest.CaptureFixture[str]) -> None:
    def script(_: str) -> Reply:
        if Path("gone").exists():
            server.close()
        return OK

    with visited_server(script) as server:
        assert watch(server.port, "touch", "gone", after="1s") == 1

    output, errors = capfd.readouterr()
    assert "the service was still down when the run ended, after " in unwrapped(*output.splitlines()[:12])
    # The problem has the downtime, so no line repeats it.
    assert "downtime: " not in output + errors


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (["http://127.0.0.1:1/", "docker", "compose", "up", "-d", "web"], "write -- before the deploy command: "),
        (["http://127.0.0.1:1/", "-H", "secret", "--", "true"], "a --header lacks its name or its colon"),
        (["http://no-such-host.invalid/", "--", "true"], "there is no host no-such-host.invalid"),
        (["http://127.0.0.1:1/", "--compare", "none", "--", "true"], "--compare is 'none'"),
        (["ftp://127.0.0.1/", "--", "true"], "the URL is 'ftp://127.0.0.1/'"),
    ],
)
@pytest.mark.usefixtures("without_dns")
def test_a_wrong_command_line_ends_as_argparse_does(
    capfd: pytest.CaptureFixture[str], arguments: list[str], complaint: str
) -> None:
    assert main(["watch", *arguments]) == 2
    last = capfd.readouterr().err.splitlines()[-1]
    assert last.startswith(complaint)
    assert "secret" not in last
