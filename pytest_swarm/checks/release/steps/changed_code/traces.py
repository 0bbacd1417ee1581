"""Puts the hooks into the specification of a private copy, and reads their reports from its node."""

from __future__ import annotations

import contextlib
import importlib.resources
import secrets
from collections.abc import Iterable, Sequence
from pathlib import PurePosixPath

from pytest_swarm.checks.release.stages.swarm.containers import WorkerContainer
from pytest_swarm.checks.release.stages.swarm.snapshot import TRACES
from pytest_swarm.checks.release.steps.changed_code.coverage import FileChange, HookReports
from pytest_swarm.cluster.images.sample_service import archive_of
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service_spec import Spec, pinned_image_of, with_container
from pytest_swarm.cluster.services.submission import api_errors

_TARGET = "/.swarm-rollout"
_HOOKS = ("sitecustomize.py", "hook.rb", "hook.cjs")
_VARIABLES = {
    "PYTHONPATH": (_TARGET, ":"),
    "RUBYOPT": (f"-r{_TARGET}/hook.rb", " "),
    "NODE_OPTIONS": (f"--require {_TARGET}/hook.cjs", " "),
}
"""What each variable gets before its own value, and the separator."""
_PROGRAMS = r"for pid; do grep -Eos '/(lib)?(python|ruby|node)[^/]*$|\.cpython-' /proc/$pid/maps; done | sort -u"
SERVING_PYTHONS = rf"""
field() {{ sed -n "s/^$2:.*\t//p" "$1/status" 2>/dev/null; }}
is_python() {{ grep -Eqs '/(lib)?python[^/]*$' "$1/maps"; }}
for each in /proc/[0-9]*; do
  [ "$each/root{_TARGET}" -ef . ] && [ "$(field "$each" NSsid)" = 1 ] && is_python "$each" || continue
  is_python "/proc/$(field "$each" PPid)" || field "$each" NSpid | sed 's/.*/process\tpython\t&\t0/'
done
"""
"""Lists each Python that a copy's command has started as silent, until its own report says otherwise.

A start script may hide the hook from the server, but not from the migration before it.
A fork needs no report, and a healthcheck has another session.
"""
_MAX_REPORT_BYTES = 20_000_000


def runtimes_in(containers: Iterable[WorkerContainer], runtimes: Iterable[str]) -> set[str]:
    """Return those of the runtimes that a process of the first container has loaded, whatever its command is."""
    for node, key, _ in containers:
        pids = [row[0] for row in node.client.api.top(key, "-e -o pid")["Processes"] or ()]
        programs = node.run_command(["sh", "-c", _PROGRAMS, "sh", *pids])
        return {runtime for runtime in runtimes if runtime in programs}
    return set()


def hook_files(changes: Sequence[FileChange]) -> dict[str, bytes]:
    hooks = importlib.resources.files(f"{__package__}.hooks")
    files = {"report": b"", "round": b"", **{name: hooks.joinpath(name).read_bytes() for name in _HOOKS}}
    for number, change in enumerate(changes):
        lines = " ".join(map(str, change.lines)).encode()
        if lines and change.runtime:
            files[f"wanted/{PurePosixPath(change.source.path).name}/{number}"] = lines + b"\n" + change.source.new
    return files


def hook_variables(variables: Iterable[str], folder: str = _TARGET) -> dict[str, str]:
    """Return these NAME=VALUE pairs with the hooks. Of two with one name, the later one counts."""
    values = dict(variable.partition("=")[::2] for variable in variables)
    for name, (hook, separator) in _VARIABLES.items():
        values[name] = separator.join(filter(None, [hook.replace(_TARGET, folder), values.get(name)]))
    return values


class Traces:
    """A folder for each traced service, on the node of its copy. Raises RuntimeError and the engine's errors."""

    def __init__(self, changes: Sequence[FileChange]) -> None:
        self._changes = changes
        self.folders: dict[str, tuple[Node, str]] = {}
        self.round = 0
        self._texts: dict[str, str] = {}
        self._earlier: dict[str, str] = {}

    def instrumented(self, service: str, spec: Spec, node: Node) -> Spec:
        folder = f"{TRACES}/{secrets.token_hex(8)}"
        self.folders[service] = node, folder
        files = hook_files(self._changes)
        node.container.put_archive("/", archive_of({f"{folder[1:]}/{name}": files[name] for name in files}))
        node.run_command(["sh", "-c", 'chmod -R a+rX "$1" && chmod a+w "$1/report"', "sh", folder])
        container = spec["TaskTemplate"]["ContainerSpec"]
        own = container.get("Env") or []
        of_image = node.client.api.inspect_image(pinned_image_of(spec))["Config"].get("Env") or []
        hooked = hook_variables([*of_image, *own])
        variables = [variable for variable in own if variable.partition("=")[0] not in _VARIABLES]
        variables += [f"{name}={hooked[name]}" for name in _VARIABLES]
        mount = {"Type": "bind", "Source": folder, "Target": _TARGET}
        return with_container(spec, Env=variables, Mounts=[*(container.get("Mounts") or ()), mount])

    def read(self) -> HookReports:
        """Request the reports of the current round, and return what the hooks have written so far."""
        report = f"({SERVING_PYTHONS}); head -c {_MAX_REPORT_BYTES} report"
        script = f'cd "$1" && truncate -s {self.round} round && echo && ({report})'
        folders = self.folders.items()
        self._texts = {name: node.run_command(["sh", "-c", script, "sh", path]) for name, (node, path) in folders}
        return HookReports(self._earlier | self._texts)

    def begin_again(self) -> None:
        """Keep the last reports, and make room for further copies of the same services."""
        self._earlier = {f"the earlier {name}": text for name, text in self._texts.items()}
        self.close()

    def close(self) -> None:
        while self.folders:
            node, folder = self.folders.popitem()[1]
            with contextlib.suppress(*api_errors(RuntimeError)):  # it goes with its node
                node.run_command(["rm", "-rf", folder])
