"""Runs mutmut on the code that decides the verdict, and prints the survivors and the score of each module."""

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
from collections.abc import Sequence
from pathlib import Path

from mutmut.mutation.data import SourceFileMutationData
from mutmut.mutation.diff_apply import get_diff_for_mutant
from mutmut.stats import status_by_exit_code

from tests.mutation.rewriting import rewrite
from tests.mutation.selection import PLUGIN_TESTS, ROOT, deciding_modules, selections_for

MIN_SCORE = 0.9
_COPIED = subprocess.check_output(["git", "ls-tree", "--name-only", "HEAD"], cwd=ROOT, text=True).splitlines()
"""A test may read any file of the project."""
_CONTEXT_CHARACTERS = 55
_LOG_LINES = 8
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
    module: Path
    status: str


def copy_project(module: Path, folder: Path) -> None:
    """Start from a new copy: mutmut would keep its results although a fixture or another module has changed."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    for name in _COPIED:
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            shutil.copy(ROOT / name, folder)
    (folder / module).write_text(rewrite((ROOT / module).read_text("utf-8")), "utf-8")


def configure(module: Path, tests: Sequence[Path], folder: Path) -> None:
    has_inner_runs = any(test.is_relative_to(PLUGIN_TESTS) for test in tests)
    plugins = [f"-p{name}" for name in (*_PLUGINS, *(["tests.mutation.inner_runs"] if has_inner_runs else []))]
    settings = configparser.ConfigParser()
    settings["mutmut"] = {
        "source_paths": str(module),
        "also_copy": "\n".join(_COPIED),
        "pytest_add_cli_args": "\n".join([*_PYTEST_OPTIONS, *plugins]),
        "pytest_add_cli_args_test_selection": "\n".join(map(str, tests)),
        # Each string also gets other text. Two more mutants of it would only inflate the score.
        "disable_mutation_types": "string.lower\nstring.upper",
        "use_git_change_detection": "false",
    }
    with (folder / "setup.cfg").open("w", encoding="utf-8") as file:
        settings.write(file)


def run_mutmut(folder: Path, log: Path, jobs: int) -> bool:
    command = [sys.executable, "-c", "from mutmut.__main__ import cli; cli()", "run", f"--max-children={jobs}"]
    with log.open("w") as output:
        return subprocess.run(command, cwd=folder, stdout=output, stderr=subprocess.STDOUT).returncode == 0


def read_mutants(module: Path, folder: Path) -> list[Mutant]:
    with contextlib.chdir(folder):
        results = SourceFileMutationData(path=module)
        results.load()
    return [Mutant(name, module, status_by_exit_code[code]) for name, code in results.exit_code_by_key.items()]


def describe(mutant: Mutant) -> str:
    """Return the mutant's name, and the code around its change."""
    diff = get_diff_for_mutant(mutant.name, path=mutant.module).splitlines()[2:]
    old, new = (" ".join(line[1:].strip() for line in diff if line.startswith(sign)) for sign in "-+")
    changed = next((index for index, (a, b) in enumerate(itertools.zip_longest(old, new)) if a != b), 0)
    shown = slice(max(changed - _CONTEXT_CHARACTERS, 0), changed + _CONTEXT_CHARACTERS)
    return f"{mutant.name}: {mutant.status}\n  - {old[shown]}\n  + {new[shown]}"


def survivors_of(mutants: Sequence[Mutant]) -> list[Mutant]:
    return [mutant for mutant in mutants if mutant.status not in _DETECTED]


def is_enough(mutants: Sequence[Mutant]) -> bool:
    return len(mutants) - len(survivors_of(mutants)) >= MIN_SCORE * len(mutants)


def check(module: Path, jobs: int) -> bool:
    """Print the module's survivors and its score. Return whether its tests kill enough mutants."""
    selections = selections_for(module)
    if not selections:
        print(f"{module}: no tests", flush=True)
        return False
    folder = ROOT / "build/mutation" / module.with_suffix("")
    log = folder.with_suffix(".log")
    for tests in selections:
        copy_project(module, folder)
        configure(module, tests, folder)
        if not run_mutmut(folder, log, jobs):
            print(*log.read_text("utf-8").splitlines()[-_LOG_LINES:], sep="\n")
            print(f"{module}: not measured, because mutmut failed: see {log}", flush=True)
            return False
        mutants = read_mutants(module, folder)
        if is_enough(mutants):
            break
    survivors = survivors_of(mutants)
    with contextlib.chdir(folder):
        for survivor in survivors:
            print(describe(survivor))
    shutil.rmtree(folder)
    killed = len(mutants) - len(survivors)
    timeouts = sum(mutant.status == "timeout" for mutant in mutants)
    score = f"{killed} of {len(mutants)} mutants killed, {killed / len(mutants):.1%}" if mutants else "no mutants"
    print(f"{module}: {score} (timeouts: {timeouts}, test files: {len(tests)})", flush=True)
    return is_enough(mutants)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("paths", nargs="*", type=Path, help="modules or folders (default: all that decide the verdict)")
    parser.add_argument("--list", action="store_true", help="only print the modules")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="the number of processes (default: the CPUs)")
    options = parser.parse_args()
    deciding = deciding_modules()
    modules = []
    for path in options.paths or [ROOT]:
        within = [module for module in deciding if (ROOT / module).resolve().is_relative_to(path.resolve())]
        if not within:
            parser.error(f"no module in {path} decides the verdict: see --list")
        modules += [module for module in within if module not in modules]
    if options.list:
        print(*modules, sep="\n")
        return 0
    failed = [module for module in modules if not check(module, options.jobs)]
    print(f"{len(failed)} of {len(modules)} modules have not reached {MIN_SCORE:.0%}", *failed, sep="\n  ")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
