"""Reads compose files with `docker compose config`, so that they mean exactly what they mean to Docker Compose.

That command needs no engine. It merges the files, substitutes variables and makes paths absolute.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import re
import subprocess
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from pytest_swarm.cluster.compose.compose_program import compose_command
from pytest_swarm.cluster.compose.env_errors import env_file_error, missing_env_file, reject_bare_cr, require_utf8
from pytest_swarm.cluster.compose.env_files import readable_values
from pytest_swarm.cluster.compose.export_view import VIEW_FILE, VIEW_KEY, ExportView
from pytest_swarm.cluster.compose.hooks import with_one_shots
from pytest_swarm.cluster.compose.selection import LEFT_OUT, SELECTION_FILE, Selection, override_for
from pytest_swarm.cluster.compose.translation import (
    BadStack,
    Body,
    Dependencies,
    awaited_services,
    dependencies_in,
    note,
    translate,
)
from pytest_swarm.runtime.env_values import values_of
from pytest_swarm.runtime.secret_values import private_values, secret_values
from swarm_loadgen.masking import Mask, printable
from swarm_loadgen.value_index import MIN_LENGTH

__all__ = ["BadStack", "Merged", "find_file", "resolve"]

HINT_KEY = "x-swarm-rollout-hint"
"""In a file that `--from` generates: text for `Merged.hint`."""
_TIMEOUT = 60
_MAX_BYTES = 4_000_000
# A swarm accepts some files that Compose finds inconsistent, such as one with a dependency on an undefined service.
_CONFIG = ("config", "--format=json", "--no-normalize", "--no-consistency")
_SECRET_VALUE = "x-#value"  # Compose prints a secret's content only under this key, and only with --no-interpolate
_VARIABLE = re.compile(r"\$\{?([A-Za-z_]\w*)")
_NAME = re.compile(r"[A-Za-z_]\w*", re.ASCII)
_UNSET = re.compile(r'The \\"(\w+)\\" variable is not set')
_NEEDS_VARIABLES = re.compile(r"required variable|variable is not set")
_NAMED_SSH_KEY = (
    "`docker compose config` cannot print a build's `ssh` key that has a path: "
    "add the key to your SSH agent, and write `ssh: [default]`"
)
_VERSION = re.compile(r"""^\ufeff?["']?version["']? *: *["'](3\.\d{1,3})["']""", re.MULTILINE)
_WARNING = re.compile(r"^time=\S+ level=(?:warning|info)")
_ERROR_LINE = re.compile(r"(?:\bL(?=\d+\.C\d)|yaml: line )(\d+)")  # in newer and in older versions of Compose


@dataclasses.dataclass(frozen=True)
class Merged:
    """The merged compose files, in the format of `docker stack deploy`."""

    configuration: Mapping[str, Any]
    _: dataclasses.KW_ONLY
    project: str = ""
    """The Compose project name, which prefixes the images that Compose builds."""
    notes: tuple[str, ...] = ()
    hint: str = ""
    """A possible reason for a missing image or file."""
    confidential: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    """Values that no message may show: those from the shell, `.env` and `env_file`, and those that look secret."""
    depends_on: Mapping[str, Dependencies] = dataclasses.field(default_factory=dict)
    awaited: frozenset[str] = frozenset()
    """The services whose completion another service waits for."""
    folder: Path = Path()  # of the first file, where relative paths begin
    model: Mapping[str, Any] = dataclasses.field(default_factory=dict, repr=False)
    """The merged files in Compose's own format."""
    all_services: Mapping[str, Body] = dataclasses.field(default_factory=dict, repr=False)
    """The services and jobs of all profiles, in the same format."""
    version: str = ""
    """The format version that the first file declares, if it is one of 3.x."""


def find_file(path: Path) -> Path:
    """Return the absolute path of the file, or of the only case-insensitive match for its name. Raises BadStack.

    Symlinks are not resolved, because paths in a compose file are relative to the folder of the link.
    """
    if os.path.isfile(path):  # unlike Path.is_file, this returns False if the folder is unreadable
        return Path(os.path.abspath(path))
    folder = path.parent
    try:
        files = [entry for entry in folder.iterdir() if entry.is_file()] if folder.is_dir() else []
    except OSError as error:
        raise BadStack(f"cannot read {folder}: {error.strerror}") from None
    matches = [file for file in files if file.name.lower() == path.name.lower()]
    if len(matches) == 1:
        return Path(os.path.abspath(matches[0]))
    available = ", ".join(sorted(file.name for file in files if file.suffix.lower() in (".yml", ".yaml")))
    raise BadStack(f"there is no file {path}: {folder.resolve()} has {available or 'no .yml file'}")


def resolve(files: Sequence[Path], progress: Callable[[str], None], *, needs_dotenv: bool = False) -> Merged:
    """Merge the files as `docker compose` does, with this process's environment and `.env`. Raises BadStack.

    An invalid `.env` is an error only with `needs_dotenv`, because `docker stack deploy` does not read it.
    """
    compose = _Compose(compose_command(progress), files)
    referenced = _referenced(files)
    with _masking(compose, files):
        model, warnings = compose.read(needs_dotenv=needs_dotenv)
    whole = compose.read_all_profiles()
    reject_bare_cr(_env_files_of_active(whole, model), files[0].parent)
    require_utf8(_env_files_of_active(whole, model))
    model, hook_notes = with_one_shots(model)
    declared, _ = with_one_shots(whole)
    services = _services_and_jobs(whole) | (model.get("services") or {})
    inactive = [name for name in declared.get("services") or () if name not in (model.get("services") or ())]
    inactive = [name for name in inactive if LEFT_OUT not in (declared["services"][name].get("profiles") or ())]
    notes = compose.notes + note("skipped, because COMPOSE_PROFILES does not include their profiles: {}", inactive)
    values = compose.dotenv_values(declared, referenced)
    if values:
        notes.append(f"{', '.join(values)} from {compose.dotenv_file}, which docker stack deploy does not read")
    unset = list(dict.fromkeys(_UNSET.findall(warnings)))
    if not referenced.issuperset(unset):
        # The variable's name may be part of a password, so it is not shown.
        notes.append("a value in .env or an env_file has a $, which docker compose expands: 'quote' it to keep it")
    hint = _unset_hint(referenced.intersection(unset))
    hint = "; ".join(filter(None, [hint, model.get(HINT_KEY)]))
    configuration, ignored = compose.translate(model, {**os.environ, **values})
    # A prebuilt image may contain the project's `.env` too.
    in_files = dict.fromkeys([*values_of(files[0].parent / ".env"), *readable_values(model)])
    confidential = (
        *_secrets_in_shell(referenced | _inherited([services, configuration]), services),
        *private_values(values.items()),
        *_confidential_environment(model, declared),
        *in_files,
    )
    return Merged(
        configuration,
        project=str(model["name"]),
        notes=tuple(filter(None, [*notes, hint, *hook_notes, *ignored])),
        hint=hint,
        confidential=confidential,
        depends_on=dependencies_in(model),
        awaited=awaited_services(model),
        folder=files[0].parent,
        model=model,
        all_services=services,
        version=_declared_version(files[0]),
    )


def outline(
    files: Sequence[Path], progress: Callable[[str], None], variables: Mapping[str, str] | None = None
) -> Merged:
    """As `resolve`, but an `env_file` may be missing, and nothing is collected for masking. Raises BadStack."""
    compose = _Compose(compose_command(progress), files)
    compose.variables.update(variables or {})
    with _masking(compose, files):
        model, warnings = compose.read("--no-env-resolution", needs_dotenv=True)
    model, _ = with_one_shots(model)
    has_payloads = model.get("secrets") or model.get("configs")
    in_dotenv = compose.dotenv_values(model, ()) if has_payloads else {}
    configuration, _ = compose.translate(model, {**os.environ, **in_dotenv, **compose.variables})
    return Merged(
        configuration,
        project=str(model["name"]),
        hint=_unset_hint(_referenced(files).intersection(_UNSET.findall(warnings))),
        depends_on=dependencies_in(model),
        awaited=awaited_services(model),
        folder=files[0].parent,
        model=model,
        all_services=compose.unselected or model["services"] or _services_and_jobs(compose.read_all_profiles()),
    )


def compose_variables(folder: Path, names: Sequence[str], progress: Callable[[str], None]) -> list[str]:
    """Return the values that Compose sees in a folder, from the environment or else `.env`. Raises BadStack."""
    in_file = _Compose(compose_command(progress), [folder / ".env"]).dotenv_values({}, names)
    return [os.environ.get(name, in_file.get(name, "")) for name in names]


def _declared_version(file: Path) -> str:
    """Compose ignores the key, and omits it from the model."""
    found = _VERSION.search(_read_text(file))
    return found[1] if found else ""


def _env_files_of_active(whole: Body, model: Body) -> Iterator[Path]:
    """Only the `whole` model still names the files."""
    for name, body in (whole.get("services") or {}).items():
        if name in (model.get("services") or ()):
            for entry in body.get("env_file") or ():
                yield Path(entry if isinstance(entry, str) else entry["path"])


def _unset_hint(names: Collection[str]) -> str:
    return f"{', '.join(sorted(names))} {'is' if len(names) == 1 else 'are'} not set" if names else ""


def _referenced(files: Sequence[Path]) -> set[str]:
    for file in files:
        if (size := file.stat().st_size) > _MAX_BYTES:
            raise BadStack(f"{file} has {size:,} bytes: expected a compose file of at most {_MAX_BYTES:,}")
    return {name for file in files for name in _VARIABLE.findall(_read_text(file).replace("$$", ""))}


def _inherited(settings: object) -> set[str]:
    """Find the shell's variables by value, because Compose does not say which ones an included file has used."""
    text = json.dumps(settings)
    return {name for name, value in os.environ.items() if len(value) >= MIN_LENGTH and json.dumps(value)[1:-1] in text}


def _secrets_in_shell(names: Collection[str], services: Mapping[str, Body]) -> list[str]:
    """As for `.env`, but a part of a service's name or image stays readable, and so does a path such as $HOME."""
    public = " ".join(f"{name} {body.get('image', '')}" for name, body in services.items())
    variables = {name: value for name in sorted(names) if (value := os.environ.get(name, "")) not in public}
    paths = {value for value in variables.values() if os.path.isabs(value) and os.path.exists(value)}
    return list(private_values((name, value) for name, value in variables.items() if value not in paths))


@contextlib.contextmanager
def _masking(compose: _Compose, files: Sequence[Path]) -> Iterator[None]:
    """Compose quotes a rejected value after substitution. Values that are part of a path stay, to keep it readable."""
    referenced = _referenced(files)
    try:
        yield
    except BadStack as error:
        paths = " ".join(map(str, files))
        hidden = _secrets_in_shell(referenced, {})
        with contextlib.suppress(BadStack):  # `.env` itself may be unreadable
            hidden += compose.dotenv_values({}, referenced).values()
        mask = Mask.of(" ".join(secret.split()) for secret in hidden if secret not in paths)
        raise BadStack(printable(mask(str(error)))) from None


def declared_services(file: Path, progress: Callable[[str], None]) -> dict[str, Body]:
    """Return the services and jobs of all profiles; none if the file is invalid by itself."""
    return _services_and_jobs(_Compose(compose_command(progress), [file]).read_all_profiles())


def _services_and_jobs(model: Body) -> dict[str, Body]:
    return {**(model.get("jobs") or {}), **(model.get("services") or {})}


def _is_incomplete(build: Body) -> bool:
    return "context" not in build or None in (build.get("args") or {}).values()


def _confidential_environment(model: Body, declared: Body) -> Iterator[str]:
    """Yield the values that look secret, and those from an `env_file`, which are the ones that `declared` lacks."""
    for name, body in (model.get("services") or {}).items():
        variables = {key: value for key, value in (body.get("environment") or {}).items() if value}
        inline = ((declared.get("services") or {}).get(name) or {}).get("environment") or {}
        yield from secret_values(variables.items())
        yield from private_values((key, value) for key, value in variables.items() if key not in inline)


class _Compose:
    """Runs Docker Compose on a set of files. Its errors are raised as BadStack."""

    def __init__(self, command: Sequence[str], files: Sequence[Path]) -> None:
        self._command = [*command, "--project-directory", str(files[0].parent)]
        self._files = files
        self.dotenv_file = os.environ.get("COMPOSE_ENV_FILES") or str(files[0].parent / ".env")
        self.notes: list[str] = []
        self.unselected: dict[str, Body] = {}
        """If there is a selection, all services as they were before it."""
        self.variables: dict[str, str] = {}
        """These are added to the environment."""
        self._override = ""
        views = (file.read_bytes().replace(b"$$", b"$") for file in files if file.name == VIEW_FILE)
        self._view = next((ExportView(*json.loads(text)[VIEW_KEY]) for text in views), None)

    def read(self, *options: str, needs_dotenv: bool) -> tuple[Body, str]:
        """Return the merged model and Compose's warnings."""
        reject_bare_cr(map(Path, self.dotenv_file.split(",")), self._files[0].parent)
        try:
            return self._config(*self._select(), *_CONFIG, *options)
        except BadStack as error:
            if needs_dotenv or "COMPOSE_ENV_FILES" in os.environ or self.dotenv_file not in str(error):
                raise
            # The `.env` may belong to another tool. If it is a service's env_file, the retry fails too.
            self._command += ["--env-file", os.devnull]
            self.notes.append(f"ignored: {error}")
            return self._config(*self._select(), *_CONFIG, *options)

    def read_all_profiles(self) -> Body:
        """Return the model with all profiles and without `env_file` values; empty if it is invalid."""
        try:
            return self._config("--profile=*", *_CONFIG, "--no-env-resolution")[0]
        except BadStack:  # an inactive service may be incomplete
            return {}

    def dotenv_values(self, declared: Body, referenced: Collection[str]) -> dict[str, str]:
        """Return the variables from `.env` that services inherit, or that the compose files reference."""
        services = (declared.get("services") or {}).values()
        pairs = {pair for body in services for pair in (body.get("environment") or {}).items()}
        payloads = [body for kind in ("secrets", "configs") for body in (declared.get(kind) or {}).values()]
        needed = {body["environment"] for body in payloads if body and "environment" in body} | set(referenced)
        names = sorted(needed | {name for name, _ in pairs if _NAME.fullmatch(name)})
        query = {name: f"${{{name}-}}" for name in names if name not in os.environ and name != "COMPOSE_PROJECT_NAME"}
        if not query:
            return {}
        model, _ = self._run(["-"], "config", "--format=json", stdin=json.dumps({"services": {}, "x-values": query}))
        found: dict[str, str] = model["x-values"]
        return {name: value for name, value in found.items() if value and (name in needed or (name, value) in pairs)}

    def translate(self, model: Body, variables: Mapping[str, str]) -> tuple[Body, list[str]]:
        """As `translate`, and ask Compose for the secrets whose variables only an included project has."""
        wanted = {body["environment"] for body in (model.get("secrets") or {}).values() if "environment" in body}
        secrets: Body = {}
        if not wanted <= variables.keys():
            with contextlib.suppress(BadStack):  # the files may be invalid without interpolation
                secrets = self._run(self._files, *_CONFIG, "--no-interpolate")[0].get("secrets") or {}
        included = {name: body[_SECRET_VALUE] for name, body in secrets.items() if _SECRET_VALUE in body}
        return translate(model, variables, included)

    def _config(self, *arguments: str) -> tuple[Body, str]:
        """Compose adds a build's default context, and its arguments from `.env`, only while it normalizes a model."""
        model, warnings = self._run(self._files, *arguments)
        builds = {name: body["build"] for name, body in _services_and_jobs(model).items() if "build" in body}
        if incomplete := [name for name, build in builds.items() if _is_incomplete(build)]:
            normalized, _ = self._run(self._files, *(word for word in arguments if word != "--no-normalize"))
            for name in incomplete:
                complete = _services_and_jobs(normalized)[name]["build"]
                builds[name].pop("args", None)
                builds[name].update({key: complete[key] for key in ("args", "context") if key in complete})
        return model, warnings

    def _select(self) -> list[str]:
        """Prepare the Compose file that stands for a selection among the files, and return the options for it."""
        file = next((path for path in self._files if path.name == SELECTION_FILE), None)
        if file is None:
            return []
        selection = msgspec.json.decode(file.read_bytes(), type=Selection)
        earlier = self._files[: self._files.index(file)]
        reject_bare_cr(map(Path, selection.env_files), self._files[0].parent)
        env_files = map(self._view.path_of, selection.env_files) if self._view else selection.env_files
        self._command += [f"--env-file={path}" for path in env_files]

        def services(*profiles: str) -> dict[str, Body]:
            options = [f"--profile={profile}" for profile in profiles]
            return self._run(earlier, *options, *_CONFIG, "--no-env-resolution")[0].get("services") or {}

        self.unselected = active = services(*selection.profiles)
        with contextlib.suppress(BadStack):  # an inactive service may be incomplete
            self.unselected = services("*")
        self._override = override_for(selection, self.unselected, active)
        return ["--profile=swarm-rollout"]  # no service has it, and it replaces COMPOSE_PROFILES

    def _run(self, files: Sequence[Path | str], *arguments: str, stdin: str = "") -> tuple[Body, str]:
        """Return the model that Compose prints, and its standard error."""
        files = ["-" if Path(file).name == SELECTION_FILE else file for file in files]
        stdin = stdin or self._override
        command = [*self._command, *(word for file in files for word in ("--file", str(file))), *arguments]
        variables = {**(self._view.environment() if self._view else os.environ), **self.variables}
        try:
            result = subprocess.run(
                command, input=stdin.encode(), env=variables, capture_output=True, timeout=_TIMEOUT, check=False
            )
        except subprocess.TimeoutExpired:
            raise BadStack(f"docker compose did not read {self._files[0]} within {_TIMEOUT} s") from None
        stderr = result.stderr.decode(errors="replace")
        if result.returncode == 0:
            # If it interpolates, Compose doubles each literal `$`.
            output = result.stdout if "--no-interpolate" in arguments else result.stdout.replace(b"$$", b"$")
            return json.loads(self._view.without_link(output) if self._view else output), stderr
        problem = " ".join(" ".join(line for line in stderr.splitlines() if not _WARNING.match(line)).split())
        if "project name must not be empty" in problem and "--project-name" not in self._command:
            self._command += ["--project-name", "stack"]
            return self._run(files, *arguments, stdin=stdin)
        if "MarshalJSON for type types.SSHKey" in problem:
            problem = _NAMED_SSH_KEY
        message = env_file_error(problem) or _character_error(self._files, problem)
        if _NEEDS_VARIABLES.search(stderr) and not os.path.exists(self.dotenv_file):
            problem += f"; unless you export the variables, {missing_env_file(Path(self.dotenv_file))}"
        raise BadStack(message or f"{self._files[0].name}: {problem}")


def _read_text(file: Path) -> str:
    try:
        return file.read_text("utf-8")
    except UnicodeDecodeError as error:
        number = error.object.count(b"\n", 0, error.start) + 1
        raise BadStack(f"{file}, line {number} is not valid UTF-8: save the file as UTF-8") from None


def _character_error(files: Sequence[Path], problem: str) -> str:
    """Find a character that breaks the YAML, because Compose names neither the file nor the character."""
    reported = _ERROR_LINE.search(problem)
    for file in files:
        lines = ["", *_read_text(file).splitlines(), ""]
        number = int(reported[1]) if reported else len(lines)
        if number >= len(lines):
            continue
        if lines[number].lstrip(" ").startswith("\t"):
            return f"{file}, line {number} is indented with a tab: YAML allows only spaces"
        if "\N{NO-BREAK SPACE}" in "".join(lines[number - 1 : number + 1]):
            return f"{file}, line {number} or the previous line has a no-break space: use a plain space"
    return ""
