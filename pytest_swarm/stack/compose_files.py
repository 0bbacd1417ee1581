"""Has Docker Compose read compose files, so that they mean here what they mean there. It needs no engine.

Its answer has all files merged, each variable's value and absolute paths. `translation.py` turns it into what a swarm
takes.
"""

from __future__ import annotations

import codecs
import dataclasses
import json
import os
import re
import subprocess
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.confidential import secret_values
from pytest_swarm.stack.compose_program import compose_command
from pytest_swarm.stack.env_errors import env_file_error
from pytest_swarm.stack.translation import BadStack, Body, translate
from swarm_loadgen.masking import Mask, printable

__all__ = ["BadStack", "Merged", "find_file", "resolve"]

_SECONDS = 60
_LARGEST_BYTES = 4_000_000
_VALUES = "x-values"
_READ = ("config", "--format=json", "--no-normalize", "--no-consistency")
"""What only compose refuses, such as a dependency that is no service, a swarm takes."""
_VARIABLE = re.compile(r"\$\{?([A-Za-z_]\w*)")
_NAME = re.compile(r"[A-Za-z_]\w*", re.ASCII)
_UNSET = re.compile(r'The \\"(\w+)\\" variable is not set')
_WARNING = re.compile(r"^time=\S+ level=(?:warning|info)")
_LINE = re.compile(r"(?:\bL(?=\d+\.C\d)|yaml: line )(\d+)")
"""Where YAML is wrong, in the words of newer and of older versions."""
_WITHOUT_A_NAME = "project name must not be empty"


@dataclasses.dataclass(frozen=True)
class Merged:
    """What the compose files say together, in the words of `docker stack deploy`."""

    configuration: Mapping[str, Any]
    project: str = ""
    """What `docker compose` calls the whole; images that it builds are named after it."""
    notes: tuple[str, ...] = ()
    hint: str = ""
    """What may be the reason when an image or a file is missing."""
    confidential: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    """Values from `.env` and `env_file`, and those of variables that look secret: no message may show them."""


def find_file(path: Path) -> Path:
    """The file of this name, or the only one whose name differs in its letter case alone. Raises BadStack.

    A link stays one: the paths in a compose file begin at the folder where it is named.
    """
    if os.path.isfile(path):  # which takes a folder that nobody may read for one without the file
        return Path(os.path.abspath(path))
    folder = path.parent
    try:
        names = [each for each in folder.iterdir() if each.is_file()] if folder.is_dir() else []
    except OSError as error:
        raise BadStack(f"cannot read {folder}: {error.strerror}") from None
    alike = [each for each in names if each.name.lower() == path.name.lower()]
    if len(alike) == 1:
        return Path(os.path.abspath(alike[0]))
    there_are = ", ".join(sorted(each.name for each in names if each.suffix.lower() in (".yml", ".yaml")))
    raise BadStack(f"there is no file {path}: {folder.resolve()} has {there_are or 'no .yml file'}")


def resolve(files: Sequence[Path], progress: Callable[[str], None]) -> Merged:
    """Merge the files as `docker compose` does, with this process's environment and its `.env`. Raises BadStack."""
    for file in files:
        if (size := file.stat().st_size) > _LARGEST_BYTES:
            raise BadStack(f"{file} has {size:,} bytes: expected a compose file of at most {_LARGEST_BYTES:,}")
    compose = _Compose(compose_command(progress), files)
    named = {name for file in files for name in _VARIABLE.findall(_text(file).replace("$$", ""))}
    from_shell = list(secret_values((name, os.environ.get(name, "")) for name in sorted(named)))
    try:
        model, warnings = compose.read()
    except BadStack as error:
        # Compose quotes a value that it rejects, with the variables filled in.
        raise BadStack(_masked(str(error), files, [*from_shell, *compose.known_values(named)])) from None
    notes = compose.notes
    written = compose.read_all()
    if left_out := [name for name in written.get("services") or () if name not in (model.get("services") or ())]:
        notes.append(f"left out, as COMPOSE_PROFILES does not name their profiles: {', '.join(left_out)}")
    values = compose.settings(written, named)
    if values:
        notes.append(f"{', '.join(values)} from {compose.settings_file}, which docker stack deploy does not read")
    unset = list(dict.fromkeys(_UNSET.findall(warnings)))
    if not named.issuperset(unset):
        # It may be a password: no part of it is told.
        notes.append(
            "a value in .env or an env_file has a $, which docker compose takes for a variable: 'quote' it to keep it"
        )
    unset = [name for name in unset if name in named]
    hint = f"{', '.join(unset)} {'is' if len(unset) == 1 else 'are'} not set" if unset else ""
    configuration, ignored = translate(model, {**os.environ, **values})
    confidential = (*from_shell, *values.values(), *_confidential_environment(model, written))
    return Merged(configuration, str(model["name"]), tuple(filter(None, [*notes, hint, *ignored])), hint, confidential)


def _confidential_environment(model: Body, written: Body) -> Iterator[str]:
    """The values that services get from an `env_file`, which `written` lacks, and those that look secret."""
    for name, body in (model.get("services") or {}).items():
        variables = {key: value for key, value in (body.get("environment") or {}).items() if value}
        own = ((written.get("services") or {}).get(name) or {}).get("environment") or {}
        yield from secret_values(variables.items())
        yield from (value for key, value in variables.items() if key not in own)


def _masked(message: str, files: Sequence[Path], values: Sequence[str]) -> str:
    """An error without the values; one that is a part of a file's path stays, or the path could not be read."""
    paths = " ".join(map(str, files))
    return printable(Mask.of(" ".join(each.split()) for each in values if each not in paths)(message))


class _Compose:
    """The program that reads these files."""

    def __init__(self, command: Sequence[str], files: Sequence[Path]) -> None:
        self._command = command
        self._files = files
        self._options: list[str] = []
        self.settings_file = os.environ.get("COMPOSE_ENV_FILES") or str(files[0].parent / ".env")
        self.notes: list[str] = []

    def read(self) -> tuple[Body, str]:
        """What the files say together, and the warnings. Raises BadStack."""
        try:
            printed, warnings = self._run(self._files, *_READ)
        except BadStack as error:
            if "COMPOSE_ENV_FILES" in os.environ or self.settings_file not in str(error):
                raise
            # It may be there for something else. If a service has it as its env_file, this fails again.
            self._options += ["--env-file", os.devnull]
            printed, warnings = self._run(self._files, *_READ)
            self.notes.append(f"ignored: {error}")
        return _model(printed), warnings

    def read_all(self) -> Body:
        """What the files say with all profiles, and without what stands in an `env_file`; nothing if that is wrong."""
        try:
            return _model(self._run(self._files, "--profile=*", *_READ, "--no-env-resolution")[0])
        except BadStack:  # what is left out may lack something
            return {}

    def settings(self, written: Body, named: Collection[str]) -> dict[str, str]:
        """The variables from the file `.env` that services get from there, or that are `named` in the compose files."""
        pairs = {
            pair
            for body in (written.get("services") or {}).values()
            for pair in (body.get("environment") or {}).items()
        }
        payloads = [body for kind in ("secrets", "configs") for body in (written.get(kind) or {}).values()]
        wanted = {body["environment"] for body in payloads if body and "environment" in body} | set(named)
        names = sorted(wanted | {name for name, _ in pairs if _NAME.fullmatch(name)})
        asked = {name: f"${{{name}-}}" for name in names if name not in os.environ and name != "COMPOSE_PROJECT_NAME"}
        printed, _ = self._run([], "config", "--format=json", given=json.dumps({"services": {}, _VALUES: asked}))
        found: dict[str, str] = _model(printed)[_VALUES]
        return {name: value for name, value in found.items() if value and (name in wanted or (name, value) in pairs)}

    def known_values(self, named: Collection[str]) -> list[str]:
        """The values that `.env` gives these variables; none if it cannot be read."""
        try:
            return list(self.settings({}, named).values())
        except BadStack:
            return []

    def _run(self, files: Sequence[Path], *words: str, given: str = "") -> tuple[bytes, str]:
        """What the program prints on both streams; what is `given` counts as a file. Raises BadStack."""
        named = [word for file in files or ("-",) for word in ("--file", str(file))]
        folder = ("--project-directory", str(self._files[0].parent))
        try:
            done = subprocess.run(
                [*self._command, *folder, *self._options, *named, *words],
                input=given.encode(),
                capture_output=True,
                timeout=_SECONDS,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise BadStack(f"docker compose did not read {self._files[0]} within {_SECONDS} s") from None
        said = done.stderr.decode(errors="replace")
        if done.returncode == 0:
            return done.stdout, said
        problem = " ".join(" ".join(line for line in said.splitlines() if not _WARNING.match(line)).split())
        if _WITHOUT_A_NAME in problem and "--project-name" not in self._options:
            self._options += ["--project-name", "stack"]
            return self._run(files, *words, given=given)
        raise BadStack(_cause(self._files, problem) or f"{self._files[0].name}: {problem}")


def _model(printed: bytes) -> Body:
    """Compose doubles each `$` that is no variable's."""
    model: Body = json.loads(printed.replace(b"$$", b"$"))
    return model


def _text(file: Path) -> str:
    """The file's text as compose reads it, whatever else is in it."""
    content = file.read_bytes()
    is_wide = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return content.decode("utf-16" if is_wide else "utf-8", errors="replace")


def _cause(files: Sequence[Path], problem: str) -> str:
    """What is wrong with a file as text: compose names neither the file nor the character."""
    if message := env_file_error(problem):
        return message
    line = _LINE.search(problem)
    for file in files:
        lines = ["", *_text(file).splitlines(), ""]
        for number, each in enumerate(lines):
            if "\N{REPLACEMENT CHARACTER}" in each:
                return f"{file}, line {number} is no UTF-8: save the file as UTF-8"
        number = int(line[1]) if line else len(lines)
        if number >= len(lines):
            continue
        if lines[number].lstrip(" ").startswith("\t"):
            return f"{file}, line {number} is indented with a tab: YAML takes spaces only"
        if "\N{NO-BREAK SPACE}" in "".join(lines[number - 1 : number + 1]):
            return f"{file}, line {number}, or that before it, has a no-break space: type a plain one"
    return ""
