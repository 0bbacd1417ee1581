"""Runs mutmut on the code that decides the verdict, and prints the survivors and the score of each part."""

from __future__ import annotations

import argparse
import configparser
import contextlib
import dataclasses
import itertools
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from mutmut.mutation.data import SourceFileMutationData
from mutmut.mutation.diff_apply import get_diff_for_mutant
from mutmut.stats import status_by_exit_code

from tests.mutation.parts import PARTS, ROOT, Part
from tests.mutation.rewriting import rewrite

MIN_SCORE = 0.9
_COPIED = ("pytest_swarm", "orchestrator", "workloads", "tests", "docs")
_CONTEXT_CHARACTERS = 55
_DETECTED = ("killed", "timeout")
_PLUGINS = ("swarm_rollout", "hypothesispytest", "syrupy", "no:cacheprovider")
_PYTEST_OPTIONS = (
    "--disable-plugin-autoload",
    "--hypothesis-seed=0",
    "--snapshot-warn-unused",  # a mutant runs only some tests, and must not fail for that
    "-m=not integration and not weekly",
)


@dataclasses.dataclass(frozen=True)
class Mutant:
    name: str
    module: str
    status: str


def copy_project(part: Part, folder: Path) -> None:
    """Start from a new copy: mutmut would keep its results although a fixture or another module has changed."""
    shutil.rmtree(folder, ignore_errors=True)
    for name in _COPIED:
        shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(ROOT / "pyproject.toml", folder)
    for module in part.modules:
        (folder / module).write_text(rewrite((ROOT / module).read_text("utf-8")), "utf-8")


def configure(part: Part, folder: Path) -> None:
    tests = [str(path.relative_to(ROOT)) for pattern in part.tests for path in sorted(ROOT.glob(pattern))]
    plugins = [f"-p{name}" for name in (*_PLUGINS, *part.plugins)]
    settings = configparser.ConfigParser()
    settings["mutmut"] = {
        "source_paths": "\n".join(part.modules),
        "also_copy": "\n".join(_COPIED),
        "pytest_add_cli_args": "\n".join([*_PYTEST_OPTIONS, *plugins]),
        "pytest_add_cli_args_test_selection": "\n".join(tests),
        # Each string also gets other text. Two more mutants of it would only inflate the score.
        "disable_mutation_types": "string.lower\nstring.upper",
        "use_git_change_detection": "false",
    }
    with (folder / "setup.cfg").open("w", encoding="utf-8") as file:
        settings.write(file)


def run_mutmut(folder: Path, jobs: int) -> None:
    log = folder / "mutmut.log"
    command = [sys.executable, "-c", "from mutmut.__main__ import cli; cli()", "run", f"--max-children={jobs}"]
    with log.open("w") as output:
        done = subprocess.run(command, cwd=folder, stdout=output, stderr=subprocess.STDOUT)
    if done.returncode:
        sys.exit(f"{log.read_text('utf-8')}\nmutmut failed in {folder}")


def read_mutants(part: Part) -> Iterator[Mutant]:
    for module in part.modules:
        results = SourceFileMutationData(path=module)
        results.load()
        for name, exit_code in results.exit_code_by_key.items():
            yield Mutant(name, module, status_by_exit_code[exit_code])


def describe(mutant: Mutant) -> str:
    """Return the mutant's name, and the code around its change."""
    diff = get_diff_for_mutant(mutant.name, path=mutant.module).splitlines()[2:]
    old, new = (" ".join(line[1:].strip() for line in diff if line.startswith(sign)) for sign in "-+")
    changed = next((index for index, (a, b) in enumerate(itertools.zip_longest(old, new)) if a != b), 0)
    shown = slice(max(changed - _CONTEXT_CHARACTERS, 0), changed + _CONTEXT_CHARACTERS)
    return f"{mutant.name}: {mutant.status}\n  - {old[shown]}\n  + {new[shown]}"


def report(part: Part, folder: Path) -> tuple[int, int]:
    """Print the survivors. Return the numbers of the killed mutants and of all."""
    with contextlib.chdir(folder):
        mutants = list(read_mutants(part))
        survivors = [mutant for mutant in mutants if mutant.status not in _DETECTED]
        for survivor in survivors:
            print(describe(survivor), flush=True)
    return len(mutants) - len(survivors), len(mutants)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--part", action="append", choices=PARTS, help="a part to mutate (default: all)")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="the number of processes (default: the CPUs)")
    options = parser.parse_args()
    counts = {}
    for name in options.part or PARTS:
        folder = ROOT / "build/mutation" / name
        copy_project(PARTS[name], folder)
        configure(PARTS[name], folder)
        run_mutmut(folder, options.jobs)
        counts[name] = report(PARTS[name], folder)
    for name, (killed, total) in counts.items():
        print(f"{name}: {killed} of {total} mutants killed, {killed / total:.1%} (required: {MIN_SCORE:.0%})")
    return int(any(killed / total < MIN_SCORE for killed, total in counts.values()))


if __name__ == "__main__":
    sys.exit(main())
