"""How the user defined a version of a service, and how a setting of it is changed. Pure."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.fixes import Fix, Form
from pytest_swarm.checks.shutdown.processes import ObservedProcess

_INSTRUCTIONS = {"StopSignal": "STOPSIGNAL", "Entrypoint": "ENTRYPOINT", "Cmd": "CMD", "User": "USER"}
_MAX_VARIABLES_SHOWN = 5


@dataclasses.dataclass(frozen=True)
class ServiceDefinition:
    container_spec: Mapping[str, Any]
    """The container settings in the service's specification."""
    container_config: Mapping[str, Any]
    """The same settings, merged with the image's configuration."""
    grace: float
    form: Form
    engine: str
    name: str = ""
    """The service's name in the Compose file, if it has one."""

    def command(self, launcher: ObservedProcess, argv: Sequence[str]) -> Fix:
        """Return the setting that starts `argv` in place of the launcher, where the launcher was set."""
        entrypoint = self.container_config.get("Entrypoint") or []
        # A launcher that is a script runs as an argument of its interpreter.
        names = {launcher.program, *(PurePosixPath(word).stem for word in launcher.argv[:2])}
        if entrypoint and (PurePosixPath(entrypoint[0]).stem in names or not self.container_config.get("Cmd")):
            field = "Command"
            instruction = "ENTRYPOINT"
            key = "entrypoint"
        else:
            field = "Args"
            instruction = "CMD"
            key = "command"
        if self.container_spec.get(field):
            return Fix(key, tuple(argv))
        is_shell_form = tuple(argv[:-1]) == ("/bin/sh", "-c")
        return Fix(instruction=f"# in the Dockerfile\n{instruction} {argv[-1] if is_shell_form else _as_list(argv)}")

    @property
    def entrypoint(self) -> list[str]:
        """An entrypoint equivalent to today's command. Setting one discards the image's CMD, but not the service's."""
        arguments = [] if self.container_spec.get("Args") else self.container_config.get("Cmd")
        return [*(self.container_config.get("Entrypoint") or ()), *(arguments or ())]

    def with_command_edited(self, edit: Callable[[list[str]], list[str]]) -> Fix | None:
        """Return the service's setting with an edit of the command, or None if the edit changes nothing."""
        if (edited := edit(self.entrypoint)) != self.entrypoint:
            return fixes.entrypoint(edited)
        arguments = list(self.container_spec.get("Args") or ())
        return Fix("command", tuple(edit(arguments))) if edit(arguments) != arguments else None

    def masked(self, redact: Callable[[str], str]) -> ServiceDefinition:
        """Return a copy with masked commands. They are masked before quoting, which may change a secret."""

        def masked_words(config: Mapping[str, Any], *fields: str) -> dict[str, Any]:
            return {**config, **{field: list(map(redact, config[field])) for field in fields if config.get(field)}}

        return dataclasses.replace(
            self,
            container_spec=masked_words(self.container_spec, "Command", "Args"),
            container_config=masked_words(self.container_config, "Entrypoint", "Cmd"),
        )

    def changes_since(self, old: ServiceDefinition) -> Iterator[str]:
        """Yield the differences that can affect a stop. Variables may hold secrets, so they are only named."""
        for field, instruction in _INSTRUCTIONS.items():
            before = old.container_config.get(field) or None
            now = self.container_config.get(field) or None
            if before != now:
                yield f"{instruction} from {_shown(before)} to {_shown(now)}"
        if old.grace != self.grace:
            yield f"the grace period from {old.grace:g} s to {self.grace:g} s"
        if bool(old.container_spec.get("Init")) != bool(self.container_spec.get("Init")):
            yield "the setting init"
        variables = {*(old.container_config.get("Env") or ())} ^ {*(self.container_config.get("Env") or ())}
        if names := sorted({variable.partition("=")[0] for variable in variables}):
            more = " and others" if len(names) > _MAX_VARIABLES_SHOWN else ""
            yield f"ENV {', '.join(names[:_MAX_VARIABLES_SHOWN])}{more}"


def _as_list(argv: Sequence[str]) -> str:
    return json.dumps(list(argv), ensure_ascii=False)


def _shown(value: str | list[str] | None) -> str:
    if value is None:
        return "none"
    return f"`{value if isinstance(value, str) else ' '.join(value)}`"
