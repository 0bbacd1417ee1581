"""Follows a Locust file's imports through its project. Nothing is imported: Locust would monkey-patch this process.

The scan errs towards finding too much, which only costs time.
"""

from __future__ import annotations

import ast
import dataclasses
import functools
import os
import warnings
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from pytest_swarm.load.project.references import References, module_names, named_variables, references_in
from pytest_swarm.load.project.search_path import hooked_folders, module_files, source_folders

_DEFAULT_FILES = ("locust.conf", "pyproject.toml", ".env")
_IMPORTED_BY_LOCUST = "locust_plugins"


@dataclasses.dataclass
class LocustProject:
    """A Locust file, and what it uses. All paths are absolute, and on this machine."""

    file: Path
    working_directory: Path
    search_path: list[Path]
    modules: set[Path] = dataclasses.field(default_factory=set)
    packages: set[Path] = dataclasses.field(default_factory=set)
    """The folders of the modules' top-level packages."""
    named_paths: set[Path] = dataclasses.field(default_factory=set)
    names: set[str] = dataclasses.field(default_factory=set, repr=False)
    """Whatever may be the name of an installed distribution, or of its top-level module."""
    variables: dict[str, str] = dataclasses.field(default_factory=dict, repr=False)
    """The environment variables that it inherits."""

    @property
    def folder(self) -> Path:
        """The folder that errors name the user's files relative to."""
        is_inside = self.file.is_relative_to(self.working_directory) and self.working_directory != Path("/")
        return self.working_directory if is_inside else self.file.parent


def scan_project(
    file: Path, options: Sequence[str], env: Mapping[str, str], relocated: Callable[[Path], Path] = Path
) -> LocustProject:
    """Scan a Locust file. Its command-line `options` and its `env` may name further files and modules.

    For a file in another checkout, `relocated` returns the counterpart of a folder there.
    """
    file = file.resolve()
    project = LocustProject(file, relocated(Path.cwd()), [file.parent, *map(relocated, source_folders())])
    arguments = {*options, *(option.partition("=")[2] for option in options), *env.values(), *_DEFAULT_FILES}
    scan = _Scan(project)
    pending = {file, *scan.follow(file, References({_IMPORTED_BY_LOCUST}, arguments))}
    while pending:
        module = min(pending)
        project.modules.add(module)
        pending |= scan.follow(module, references_in(parse_module(module)))
        pending -= project.modules
    return project


class _Scan:
    """Fills in a project."""

    def __init__(self, project: LocustProject) -> None:
        self._project = project
        self._roots = {project.working_directory, *project.search_path}
        self._imports: set[str] = set()
        self._tried: set[tuple[Path, str]] = set()
        self._stems = functools.cache(_stems)

    def follow(self, module: Path, found: References) -> set[Path]:
        """Add one module's references to the project, and return the modules that it may import."""
        project = self._project
        variables = named_variables(found.strings | found.fields, os.environ)
        strings = found.strings | set(variables.values())
        bases = {project.working_directory, module.parent}
        if found.uses_own_path:
            bases.add(module.parent.parent)
            bases.update(parent for parent in module.parents if parent.is_relative_to(project.folder))
        named = {path for base in bases for path in _named_paths(base, strings)}
        if "sys" in _top_levels(found.imports):  # it may add these folders to `sys.path`
            self._roots.update(module.parents[:3], filter(os.path.isdir, named))
        relative = {name for name in found.imports if name.startswith(".")}
        absolute = found.imports - relative
        self._ask_hooks(_top_levels(absolute))
        names = absolute | module_names(strings)
        project.variables |= variables
        project.named_paths |= named
        project.names |= strings | _top_levels(names)
        return {*self._absolute_files(names), *_relative_files(module, relative)}

    def _ask_hooks(self, names: set[str]) -> None:
        folders = {folder for name in names - self._imports for folder in hooked_folders(name)}
        self._imports |= names
        self._roots |= folders
        self._project.search_path += sorted(folders.difference(self._project.search_path))

    def _absolute_files(self, names: Collection[str]) -> list[Path]:
        # Most strings name no module, and one listing is cheaper than a look-up for each.
        likely = {(root, name) for root in self._roots for name in names if name.partition(".")[0] in self._stems(root)}
        untried = likely - self._tried
        self._tried |= untried
        files = []
        for root, name in untried:
            if found := list(module_files(root, name)):
                files += found
                self._project.packages.add(root / name.partition(".")[0])
        return files


def parse_module(module: Path) -> ast.Module:
    try:
        # pytest would report an invalid escape sequence, or raise it as an error.
        with warnings.catch_warnings(action="ignore"):
            return ast.parse(module.read_bytes())
    except (OSError, SyntaxError, ValueError, RecursionError):  # Locust reports it, if it imports the module
        return ast.Module([], [])


def _stems(folder: Path) -> set[str]:
    return {path.stem for path in folder.glob("*")}


def _top_levels(names: Iterable[str]) -> set[str]:
    return {name.partition(".")[0] for name in names}


def _relative_files(module: Path, names: Iterable[str]) -> Iterator[Path]:
    for name in names:
        dotted = name.lstrip(".")
        level = len(name) - len(dotted)
        if level <= len(module.parents):
            yield from module_files(module.parents[level - 1], dotted)


def _named_paths(base: Path, strings: Iterable[str]) -> Iterator[Path]:
    for text in strings:
        if text.startswith("/"):
            # Only files count, because a route such as /home is not a folder. It may be the end of f"{base}/x.csv".
            existing = filter(os.path.isfile, (text, f"{base}{text}"))
        else:
            # A pattern, or the start of an f-string, names its folder.
            existing = filter(os.path.exists, (f"{base}/{text}", f"{base}/{os.path.dirname(text)}"))
        path = os.path.normpath(next(existing, base))
        if os.path.commonpath([base, path]) != path:
            yield Path(path)
