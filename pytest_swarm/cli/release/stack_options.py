"""The command lines of `swarm-rollout check`, `skew` and `advise`."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from pathlib import Path

from pytest_swarm.cli.arguments import (
    Commands,
    add_engine_option,
    add_examples,
    add_option,
    add_options,
    add_report_options,
    count,
    duration,
    not_empty,
)
from pytest_swarm.cli.dialects import FlagDialect
from pytest_swarm.cli.release.replay_options import add_replay_options
from pytest_swarm.cli.request_options import add_request_options
from pytest_swarm.runtime.progress import Progress

_DURATIONS = "print the duration of each step at the end"


def add_stack_commands(commands: Commands) -> None:
    check = commands.add_parser(
        "check",
        help="measure a rolling update of a Compose stack",
        usage="%(prog)s [options] FILE... (--image IMAGE | --update SERVICE=IMAGE | --to FILE | --from REF)",
        description="Deploy a Compose file on a disposable cluster, apply a release under load, and report the lost "
        "requests with their causes. Exit status: 0 if the update stayed within its budget, 1 if not or if the run is "
        "invalid (the measurement failed), 6 if the run is unproven (it did not test the update).",
    )
    add_examples(
        check,
        "swarm-rollout check compose.yml --image shop:2 --rollback",
        "swarm-rollout check --context staging --update shop_web=shop:2 --restore",
    )
    check_options = _add_stack_options(check)
    add = check_options.add_argument
    _add_release_options(add)
    add("--stack", default="", metavar="NAME", help="on an existing swarm, the stack that --image applies to")
    add("--hold", type=duration, default=0.0, metavar="TIME", help="pause the update halfway for this long")
    add("--rollback", action="store_true", help="afterwards, roll back to the old images under the same load")
    add_option(check_options, "no_shutdown_check")
    text = "longest request that must survive the stop of a task, such as 30s"
    add("--longest-request", type=duration, metavar="TIME", help=text)
    add_replay_options(check, can_rerun=True)
    _add_load_options(check)
    add_report_options(check)
    check.set_defaults(run=_run, stack_command="check", dialect=FlagDialect(check))

    _add_skew_command(commands)

    advise = commands.add_parser(
        "advise",
        help="find the fastest update policy that stays within the loss budget",
        usage="%(prog)s [options] FILE... --update SERVICE=IMAGE",
        description="Try several update policies, and print the fastest one that stays within the budget. On an "
        "existing swarm, the service's policy and image are restored afterwards.",
    )
    add_examples(advise, "swarm-rollout advise compose.yml --update web=shop:2 --engine docker")
    add = _add_stack_options(advise).add_argument
    text = "service to update, and its new image"
    add("--update", action="append", required=True, type=_update, metavar="SERVICE=IMAGE", help=text)
    advise.set_defaults(image=[], to=[], from_ref=None, migrate=None, service="", stack="", hold=0.0, junitxml=None)
    advise.set_defaults(seed=[], profile=[], without=[])
    add("--runs", type=count, default=3, metavar="N", help="number of runs that the best policy must pass (default: 3)")
    add("--allow-downtime", action="store_true", help="on an existing swarm, also try stopping all tasks at once")
    _add_load_options(advise)
    add_options(advise.add_argument_group("budget and reports"), "report")
    # Without `restore`, the service would keep the image that was tried last.
    advise.set_defaults(run=_run, stack_command="advise", restore=True, dialect=FlagDialect(advise))


def _add_skew_command(commands: Commands) -> None:
    skew = commands.add_parser(
        "skew",
        help="check a release for version skew, on any Docker Engine",
        usage="%(prog)s [options] [FILE...] (--from REF | --image IMAGE | --to FILE) (--run COMMAND | --explore)",
        description="Run the old and the new version of a Compose file side by side in an isolated project, and test "
        "each combination of them, with the migration and the rollback. Exit status: 0 if none fails, 1 if one does, "
        "6 if the run is unproven (it did not test the release).",
    )
    add_examples(
        skew,
        "swarm-rollout skew compose.yml --image shop:2 --run 'pytest tests'",
        "swarm-rollout skew compose.yml --from origin/main --explore",
    )
    text = "Compose file; several files are merged (default: those that docker compose finds)"
    skew.add_argument("files", nargs="*", metavar="FILE", type=Path, help=text)
    add = skew.add_argument_group("stack and release").add_argument
    _add_release_options(add)
    text = "services to start, with their dependencies (default: all); may be repeated"
    add("--services", action="append", default=[], type=not_empty, metavar="NAME,...", help=text)
    text = "service that receives the requests, and its port (default: the one that publishes a port)"
    add("--through", metavar="SERVICE[:PORT]", default="", help=text)
    add("--start-timeout", type=duration, metavar="TIME", help="time limit for each service to start (default: 2m)")
    add("--run-in", metavar="SERVICE", default="", help="run the command of --run in a new container of this service")
    add("-x", "--exitfirst", action="store_true", help="stop at the first confirmed problem")
    add_replay_options(skew, can_rerun=True, is_disposable=True)
    add_request_options(skew, only=("url", "path", "headers", "status_only", "insecure", "cacert"))
    add_report_options(skew).add_argument("--durations", action="store_true", help=_DURATIONS)
    skew.set_defaults(run=_run, stack_command="skew", rollback=True, allow_writes=False, dialect=FlagDialect(skew))


def _add_release_options(add: Callable[..., object]) -> None:
    text = "git ref of the old version, with its Compose file, builds and tests; the working tree is the new one"
    add("--from", dest="from_ref", type=not_empty, metavar="REF", help=text)
    text = "new image for every service that runs its repository; may be repeated"
    add("--image", action="append", default=[], type=_image, metavar="IMAGE", help=text)
    text = "service to update, and its new image; may be repeated"
    add("--update", action="append", default=[], type=_update, metavar="SERVICE=IMAGE", help=text)
    text = "Compose file of the new version; several files are merged"
    add("--to", action="append", default=[], type=Path, metavar="FILE", help=text)
    text = "command to run in the new image before the update; an old version without tables may run it first"
    add("--migrate", metavar="COMMAND", help=text)
    text = "service to measure, and to run --migrate in (default: the changed one that receives the requests)"
    add("--service", default="", metavar="SERVICE", help=text)
    text = "command that fills the old version's database, once that has its schema; may be repeated"
    add("--seed", action="append", default=[], type=not_empty, metavar="COMMAND", help=text)
    for option, text in {
        "--profile": "Compose profiles to enable (default: COMPOSE_PROFILES)",
        "--without": "services to leave out, even if others depend on them",
    }.items():
        add(option, action="append", default=[], type=not_empty, metavar="NAME,...", help=f"{text}; may be repeated")


def _add_stack_options(command: argparse.ArgumentParser) -> argparse._ArgumentGroup:
    command.add_argument("files", nargs="*", metavar="FILE", type=Path, help="Compose file; several files are merged")
    group = command.add_argument_group("stack and release")
    text = "Compose file, as in docker stack deploy; may be repeated"
    group.add_argument("-c", "--compose-file", action="append", default=[], metavar="FILE", type=Path, help=text)
    for kind in ("secret", "config"):
        text = f"content of the external {kind} NAME; may be repeated"
        group.add_argument(f"--{kind}", action="append", default=[], type=_named_file, metavar="NAME=FILE", help=text)
    return group


def _add_load_options(command: argparse.ArgumentParser) -> None:
    add_request_options(command)
    add = command.add_argument_group("load").add_argument
    text = "service that receives the requests, such as a proxy (default: the one that publishes a port)"
    add("--through", metavar="SERVICE[:PORT]", default="", help=text)
    add(
        "--port", type=count, metavar="N", help="published port to send requests to (default: the one that speaks HTTP)"
    )
    add("--rate", type=float, metavar="N", help="requests per second (default: 20, or less for a slow recording)")
    add("--locustfile", type=Path, metavar="FILE", help="run this Locust file instead of the built-in load")
    text = "number of users for --locustfile (default: as in Locust's configuration, or 10)"
    add("--users", type=count, metavar="N", help=text)
    add("--before", type=duration, metavar="TIME", help="how long --locustfile measures the old version (default: 4s)")
    text = "do not run each task of --locustfile in each state of the release"
    add("--no-sweep", dest="sweep", action="store_const", const=False, help=text)
    text = "in those sweeps, do not follow the application's links, OpenAPI reads and forms"
    add("--no-crawl", dest="crawl", action="store_const", const=False, help=text)
    text = "path that they must not follow, such as '/admin/*' (repeatable)"
    add("--exclude-path", dest="exclude_paths", action="append", metavar="PATTERN", help=text)
    add("--read-timeout", type=duration, metavar="TIME", help="time after which a request is lost (default: 30s)")
    group = command.add_argument_group("cluster")
    add = group.add_argument
    add_engine_option(group)
    add_options(group, "cluster")
    text = "time limit for each service of the old version to start (default: 2m or more; one-shot services: 15m)"
    add("--start-timeout", type=duration, metavar="TIME", help=text)
    add("--swarm-host", metavar="URL", help="manager of an existing swarm to test: a unix, tcp or ssh URL")
    add("--restore", action="store_true", help="on an existing swarm, restore the services' images afterwards")
    add("--durations", action="store_true", help=_DURATIONS)


def _run(args: argparse.Namespace, progress: Progress) -> int:
    from pytest_swarm.cli.release.commands import run  # imported late, to keep --help fast

    return run(args.stack_command, args, progress)


def _image(text: str) -> str:
    if not text or "=" in text:
        raise argparse.ArgumentTypeError(f"{text!r} is not an image, such as shop:2; --update takes SERVICE=IMAGE")
    return text


def _update(text: str) -> tuple[str, str]:
    service, _, image = text.partition("=")
    if not (service and image):
        raise argparse.ArgumentTypeError(f"{text!r} is not SERVICE=IMAGE, such as web=shop:2")
    return service, image


def _named_file(text: str) -> tuple[str, Path]:
    name, _, file = text.partition("=")
    if not (name and file):
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=FILE, such as db_password=./test-password")
    return name, Path(file).expanduser()
