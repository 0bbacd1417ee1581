"""Checks that no service passes by default, on swarmd, if it loses requests on Docker in most of five updates."""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree

from tabulate import tabulate

from tests.benchmarks.pull_requests.runner import new_folder
from tests.benchmarks.releases.programs import exit_status_of, run, say
from tests.benchmarks.start_times.services import KINDS

HERE = Path(__file__).parent
DOCKER_RUNS = 5
TIMEOUT_SECONDS = 3600


class Result(NamedTuple):
    has_passed: bool
    lost: int


def create_project(folder: Path) -> None:
    (folder / "image").mkdir()
    run("gcc", "-static", "-O2", "-o", folder / "image/server", HERE / "server.c")
    (folder / "image/Dockerfile").write_text('FROM scratch\nCOPY server /\nEXPOSE 8080\nCMD ["/server"]\n')
    (folder / "pytest.ini").write_text("[pytest]\n")
    shutil.copy(HERE / "services.py", folder / "test_services.py")


def run_tests(folder: Path, name: str, *options: str) -> dict[str, list[Result]]:
    """Return the results of each kind of service."""
    command = [str(Path(sys.executable).with_name("pytest")), "--swarm-nodes=1", f"--junit-xml={name}.xml", *options]
    with (folder / f"{name}.txt").open("w") as output:
        subprocess.run(command, cwd=folder, stdout=output, stderr=output, timeout=TIMEOUT_SECONDS, check=False)
    results: dict[str, list[Result]] = {str(kind): [] for kind in KINDS}
    for case in ElementTree.parse(folder / f"{name}.xml").iter("testcase"):
        figures = {each.attrib["name"]: each.attrib["value"] for each in case.iter("property")}
        kind = max((kind for kind in results if kind in case.attrib["name"]), key=len)
        results[kind].append(Result(case.find("failure") is None, int(figures["swarm.load1.lost"])))
    return results


def measure(output: Path) -> bool:
    folder = new_folder(output)
    create_project(folder)
    default = run_tests(folder, "default")
    docker = run_tests(
        folder,
        "docker",
        "--swarm-engine=docker",
        f"--swarm-repeat={DOCKER_RUNS}",
        "--swarm-loss-budget=lost=any",
        "--swarm-no-shutdown-check",
    )
    rows = []
    for kind in KINDS:
        has_passed = default[str(kind)][0].has_passed
        losses = [result.lost for result in docker[str(kind)]]
        loses_on_docker = sum(map(bool, losses)) > DOCKER_RUNS / 2
        is_wrong = (has_passed and loses_on_docker) or (kind.has_healthcheck and not has_passed)
        rows.append((str(kind), "passes" if has_passed else "fails", losses, "WRONG" if is_wrong else "right"))
    say(tabulate(rows, headers=("service", "by default", "lost on Docker", "judgment"), tablefmt="github"))
    say(f"Stored in {folder}")
    return all(row[-1] == "right" for row in rows)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.start_times", description=__doc__)
    parser.add_argument("--output", type=Path, default=Path("bench-report/start-times"), metavar="DIR")
    sys.exit(exit_status_of(lambda: measure(parser.parse_args().output)))
