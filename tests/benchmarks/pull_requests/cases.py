"""The pull requests: each is a patch of a stack, below headers that state its truth."""

from __future__ import annotations

import secrets
import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.benchmarks.releases.programs import run

FOLDER = Path(__file__).parent
STACKS = ("helpdesk", "bookshop", "invoices", "tickets", "boxoffice", "laravel", "shop", "support")
# Your own settings, such as signing or hooks, must not apply to the temporary repository.
GIT = (
    *("env", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_NOSYSTEM=1"),
    *("git", "-c", "user.name=team", "-c", "user.email=team@example.invalid"),
)


@dataclass(frozen=True)
class Case:
    stack: str
    patch: Path

    @property
    def name(self) -> str:
        return f"{self.stack}/{self.patch.stem}"

    @property
    def source(self) -> Path:
        return FOLDER / self.stack / "stack"

    @property
    def script(self) -> str:
        """The path of the pages' JavaScript, which can change without harm."""
        return "src/resources/js/app.js" if self.stack == "laravel" else "app/public/app.js"

    @property
    def expect(self) -> str:
        """One of red, warning and green."""
        (value,) = self.header("Expect")
        return value

    def header(self, key: str) -> list[str]:
        lines = self.patch.read_text().partition("\ndiff ")[0].splitlines()
        return [line.removeprefix(f"{key}: ") for line in lines if line.startswith(f"{key}: ")]


def select(stack: str | None = None, names: Sequence[str] = ()) -> list[Case]:
    """Return the cases whose names start with one of `names`. With a stack, a name may also be a patch's path."""
    stacks = [stack] if stack else STACKS
    known = [Case(each, patch) for each in stacks for patch in sorted((FOLDER / each / "cases").glob("*.patch"))]
    selected = []
    for name in names or [""]:
        if stack and Path(name).is_file():
            found = [Case(stack, Path(name).absolute())]
        else:
            found = [case for case in known if case.name.startswith(name) or case.patch.name.startswith(name)]
        if not found:
            raise LookupError(f"no case starts with {name}; the path of a patch needs --stack")
        selected += found
    return list(dict.fromkeys(selected))


def commit_all(folder: Path, message: str) -> None:
    run(*GIT, "add", "--all", folder=folder)
    run(*GIT, "commit", "--message", message, folder=folder)


def create_repository(
    case: Case, folder: Path, replicas: int = 2, *, is_unique: bool = False, build: Callable[[Path], None] | None = None
) -> None:
    """Commit the stack to `main`, and the patch to a branch, which stays checked out.

    A patch that is `Merged` goes to `main` too, and the branch gets a harmless change.
    If the application `is_unique`, no earlier build of it is in the engine's cache. `build` runs before each commit.
    """
    shutil.copytree(case.source, folder)
    if is_unique:
        (folder / "app/unique.txt").write_text(secrets.token_hex())
    compose = folder / "compose.yml"

    def commit(message: str) -> None:
        if build is not None:
            build(folder)
        # The patch's context has the original number, so only the commit gets the other one.
        original = compose.read_text()
        compose.write_text(original.replace("replicas: 2", f"replicas: {replicas}"))
        commit_all(folder, message)
        compose.write_text(original)

    run(*GIT, "init", "--initial-branch=main", folder=folder)
    commit("Add the stack")
    run(*GIT, "checkout", "-b", "change", folder=folder)
    run(*GIT, "apply", case.patch, folder=folder)
    commit("Apply the pull request")
    if case.header("Merged") == ["yes"]:
        run(*GIT, "branch", "--force", "main", folder=folder)
        (folder / case.script).parent.mkdir(exist_ok=True)
        with (folder / case.script).open("a") as script:
            script.write('document.title = "Your invoices";\n')
        commit("Change the title")
    run(*GIT, "reset", "--hard", folder=folder)
