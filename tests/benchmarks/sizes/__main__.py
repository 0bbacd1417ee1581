"""Times each phase of one release at several sizes, with the plugin's own CPU time and memory."""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

from tests.benchmarks.pull_requests import images
from tests.benchmarks.pull_requests.runner import TIMEOUT_SECONDS, new_folder, parse_run_options, stop, write_table
from tests.benchmarks.releases.programs import exit_status_of, say
from tests.benchmarks.sizes.project import MIGRATE, SEED, Size, write_project, write_release

SIZES = {
    "usual": Size(),
    "tasks": Size(tasks=60),
    "classes": Size(tasks=60, classes=4),
    "tables": Size(tables=200, rows=2_000_000),
    "logs": Size(lines_per_second=2000),
    "image": Size(libraries=30),
    "services": Size(services=25, changed=10),
    "last-service-fails": Size(services=25, changed=10, is_faulty=True),
}
FRONT_ENDS = ("pytest", "check")
_PHASE = re.compile(r"^(\d+\.\d\d)s (?!setup |call |teardown )(?:swarm +\S+: )?(.+)$", re.MULTILINE)
_PEAK_KILOBYTES = re.compile(r"VmHWM:\s*(\d+)")
_SAMPLE_SECONDS = 0.1


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="make bench-sizes", description=__doc__)
    parser.add_argument("sizes", nargs="*", metavar="SIZE", help=f"of {', '.join(SIZES)} (default: all)")
    parser.add_argument("--through", choices=FRONT_ENDS, help="default: both")
    options = parse_run_options(parser, Path("bench-report/sizes"))
    if unknown := set(options.sizes) - SIZES.keys():
        parser.error(f"there is no size {min(unknown)}")
    return options


def command_of(front_end: str, options: argparse.Namespace, report: Path) -> list[str]:
    shared = [f"nodes={options.nodes}", f"engine={options.engine or 'docker'}", f"report-dir={report}"]
    if front_end == "pytest":
        return [options.pytest, "--color=no", "--durations=0", *(f"--swarm-{option}" for option in shared)]
    release = ["compose.yml", "--from=main", "--service=web", f"--migrate={MIGRATE}", f"--seed={SEED}"]
    program = str(Path(options.pytest).with_name("swarm-rollout"))
    return [program, "check", *release, "--locustfile=locustfile.py", "--durations", *(f"--{each}" for each in shared)]


def await_usage(process: subprocess.Popen[bytes]) -> dict[str, float]:
    """Return what the process uses until it ends, without its children."""
    began = time.monotonic()
    folder = Path(f"/proc/{process.pid}")
    usage = {}
    while process.poll() is None and time.monotonic() < began + TIMEOUT_SECONDS:
        ticks = sum(map(int, (folder / "stat").read_text().rpartition(")")[2].split()[11:13]))
        usage["whole test, s"] = time.monotonic() - began
        usage["CPU, s"] = ticks / os.sysconf("SC_CLK_TCK")
        if peak := _PEAK_KILOBYTES.search((folder / "status").read_text()):
            usage["memory, MB"] = int(peak[1]) / 1024
        time.sleep(_SAMPLE_SECONDS)
    return usage


def run_once(size: str, front_end: str, options: argparse.Namespace, folder: Path) -> dict[str, float]:
    # The runs of one size share their folder, by which the plugin remembers a project's images.
    project = folder.parent / "projects" / size / "sizes"
    if not project.exists():
        write_project(project, SIZES[size])
    write_release(project)
    folder.mkdir()
    for name, image in images.missing(project).items():
        say(f"Building {image}")
        images.build(name, image)
    command = command_of(front_end, options, folder / "report")
    with (folder / "output.txt").open("w") as output:
        process = subprocess.Popen(command, cwd=project, stdout=output, stderr=output, start_new_session=True)
        try:
            usage = await_usage(process)
        finally:
            stop(process)
    phases: dict[str, float] = defaultdict(float)
    for seconds, name in _PHASE.findall((folder / "output.txt").read_text()):
        phases[name] += float(seconds)
    return {"exit status": process.returncode, "load average": os.getloadavg()[1], **usage, **phases}


def measure(options: argparse.Namespace) -> bool:
    """Store the table after each run. Return whether exactly the faulty releases have failed."""
    folder = new_folder(options.output)
    runs: dict[str, dict[str, float]] = {}
    is_right = True
    for front_end in [options.through] if options.through else FRONT_ENDS:
        for size in options.sizes or SIZES:
            for turn in range(1, options.times + 1):
                name = f"{size}-{front_end}-{turn}"
                run = runs[name] = run_once(size, front_end, options, folder / name)
                is_right &= run["exit status"] == SIZES[size].is_faulty
                say(f"{name}: {run['whole test, s']:.0f} s, exit status {run['exit status']}")
                figures = dict.fromkeys(figure for each in runs.values() for figure in each)
                rows = [{"": figure} | {key: round(runs[key].get(figure, 0), 1) for key in runs} for figure in figures]
                write_table(folder / "results.md", rows)
    say(f"\n{(folder / 'results.md').read_text()}\nStored in {folder}")
    return is_right


if __name__ == "__main__":
    sys.exit(exit_status_of(lambda: measure(parse_options())))
