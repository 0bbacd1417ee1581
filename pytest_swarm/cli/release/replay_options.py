"""The options that record a visit and replay it, for `check` and `watch`."""

from __future__ import annotations

import argparse
import os
from typing import TYPE_CHECKING

from pytest_swarm.cli.arguments import duration, not_empty
from pytest_swarm.runtime.host.entry_point import UsageError

if TYPE_CHECKING:
    from pytest_swarm.analysis.load_settings.settings import LoadSettings
    from pytest_swarm.checks.release.plan import Choices
    from pytest_swarm.checks.release.probes.replay.explorer import Login
    from pytest_swarm.checks.release.probes.replay.recording import Sources

LOGIN_VARIABLE = "SWARM_ROLLOUT_LOGIN"
_EXPLORE_SECONDS = 90.0


def add_replay_options(
    command: argparse.ArgumentParser, *, can_rerun: bool = False, is_disposable: bool = False
) -> None:
    when = "on both versions" if can_rerun else "after the deploy"
    description = f"Record a visit to the old version, and repeat it {when}."
    add = command.add_argument_group("version skew", description).add_argument
    text = "shell command that runs your end-to-end tests against $BASE_URL"
    add("--run", dest="tests", type=not_empty, metavar="COMMAND", help=text)
    add("--explore", action="store_true", help="explore the site with a browser; on a real site, only plain links")
    add("--login", metavar="USER:PASSWORD", help=f"account for --explore (default: ${LOGIN_VARIABLE})")
    add(
        "--explore-time",
        type=duration,
        metavar="TIME",
        help=f"time limit of --explore (default: {_EXPLORE_SECONDS:g}s)",
    )
    text = "path or URL of the site to request; may be repeated"
    add("--visit", action="append", default=[], type=not_empty, metavar="PATH", help=text)
    for name, text in (
        (
            "--include",
            "paths, such as '/docs/*', whose links --explore follows even with a query, handler or token",
        ),
        ("--exclude", "paths, such as '/admin/*', that are neither explored nor replayed"),
    ):
        add(name, action="append", default=[], type=_pattern, metavar="PATTERN", help=f"{text}; may be repeated")
    if not is_disposable:
        text = "submit forms and replay writes outside a disposable cluster, too"
        add("--allow-writes", action="store_true", help=text)
    if can_rerun:
        text = "rerun the tests of --run, or replay their requests (default: rerun those that repeat in time)"
        add("--skew-method", choices=("rerun", "replay"), help=text)
        text = "time for all reruns; a slower suite is reduced to a subset, or replayed (default: 20m)"
        add("--rerun-time", type=duration, metavar="TIME", help=text)
        add("--combinations", metavar="NAME,...", help="version combinations to test, such as old,new (default: all)")


def choices_from(args: argparse.Namespace, *, is_disposable: bool) -> Choices:
    """Raises UsageError."""
    from pytest_swarm.analysis.audits.release.combinations import OF_A_RELEASE, Combination
    from pytest_swarm.analysis.audits.release.skew import Method
    from pytest_swarm.checks.release.plan import RERUN_SECONDS, Choices

    if not args.tests and (args.skew_method or args.rerun_time):
        raise UsageError(f"{'--skew-method' if args.skew_method else '--rerun-time'} applies to your tests: add --run")
    if args.skew_method == Method.RERUN and not is_disposable:
        raise UsageError("tests are rerun only in a disposable stack: name a Compose file, or remove --skew-method")
    chosen = OF_A_RELEASE
    if args.combinations is not None:
        names = [name.strip().lower() for name in args.combinations.split(",")]
        if not (args.tests or args.explore or args.visit):
            raise UsageError("--combinations applies to a recording: add --run or --explore")
        if unknown := [name for name in names if name not in OF_A_RELEASE]:
            raise UsageError(f"--combinations has {unknown[0]!r}: choose from {', '.join(OF_A_RELEASE)}")
        if Combination.ROLLED_BACK in names and not args.rollback:
            raise UsageError("the combination rolled-back needs --rollback: add it")
        chosen = tuple(map(Combination, names))
    return Choices(
        args.rollback,
        args.skew_method and Method(args.skew_method),
        chosen,
        args.rerun_time or RERUN_SECONDS,
        accept=args.accept,
    )


def sources_from(args: argparse.Namespace, workload: LoadSettings, *, is_disposable: bool) -> Sources | None:
    """Return None if nothing is to be recorded. Raises UsageError, also if the browser is missing."""
    from pytest_swarm.checks.release.probes.replay.explorer import Scope, require_browser
    from pytest_swarm.checks.release.probes.replay.recording import Sources
    from pytest_swarm.runtime.errors import ExpectedError

    for_explore = {"--login": args.login, "--explore-time": args.explore_time, "--include": args.include or None}
    if not args.explore and (given := [name for name, value in for_explore.items() if value is not None]):
        raise UsageError(f"{given[0]} needs --explore: add it")
    if not (args.tests or args.explore or args.visit):
        if args.allow_writes or args.exclude:
            name = "--exclude" if args.exclude else "--allow-writes"
            raise UsageError(f"{name} applies to a recording: add --run or --explore")
        return None
    # The recording replaces the single request, which only --read-back keeps sending.
    single = {
        "--contains": workload.contains,
        "--until": workload.until,
        "--assets": workload.assets,
        "--data or --method": workload.method != "GET" and not workload.read_back,
    }
    if given := [name for name, value in single.items() if value]:
        raise UsageError(f"{given[0]} applies to a single request, not to a recording: use it in a separate run")
    login = _login(args.login) if args.explore else None
    if args.explore:
        try:
            require_browser()
        except ExpectedError as error:
            raise UsageError(str(error)) from None
    paths = [_path(address, workload) for address in args.visit]
    scope = Scope(is_disposable or args.allow_writes, tuple(args.include), tuple(args.exclude))
    if any(map(scope.excludes, [workload.path, *paths])):
        raise UsageError("--exclude matches the start page or a path of --visit: narrow the pattern")
    return Sources(
        command=args.tests or "",
        explore_seconds=(args.explore_time or _EXPLORE_SECONDS) if args.explore else 0.0,
        login=login,
        paths=(workload.path, *paths) if workload.method == "GET" and not args.explore else tuple(paths),
        start=workload.path,
        scope=scope,
        has_visits=bool(paths),
    )


def _pattern(text: str) -> str:
    if not text.startswith(("/", "*")):
        raise argparse.ArgumentTypeError("expected a pattern that begins with / or *, such as '/admin/*'")
    return text


def _login(given: str | None) -> Login | None:
    from pytest_swarm.checks.release.probes.replay.explorer import Login

    text = os.environ.get(LOGIN_VARIABLE) or None if given is None else given
    if text is None:
        return None
    user, _, password = text.partition(":")
    if not password:
        # Not shown: it may be the password.
        raise UsageError(f"{LOGIN_VARIABLE if given is None else '--login'} lacks a password: expected USER:PASSWORD")
    return Login(user, password)


def _path(text: str, workload: LoadSettings) -> str:
    from pytest_swarm.analysis.load_settings.url import read_url

    own = workload.url or "http://localhost"
    problem = "--visit needs a path such as /orders, without spaces, or a URL of the site under test"
    try:
        site = read_url(own)
        url = read_url(f"{site.scheme}://{site.host_header}{text}" if text.startswith("/") else text)
    except ValueError:
        raise UsageError(problem) from None
    if (url.scheme, url.host_header) != (site.scheme, site.host_header):
        raise UsageError(problem)
    return url.path
