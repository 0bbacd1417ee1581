"""Runs a Locust file only for sweeps, in its own container: the old version's, a twin's, or a built-in stand-in."""

from __future__ import annotations

import dataclasses
import filecmp
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path

from pytest_swarm.analysis.load_settings.settings import MAX_LOAD_SECONDS, LoadSettings
from pytest_swarm.cluster.images.locust import GENERATOR
from pytest_swarm.load.generator_config import build_config, user_workload
from pytest_swarm.load.launcher import ContainerLauncher, files_of, has_local_network, output_mask
from pytest_swarm.load.locust_output import exit_reason
from pytest_swarm.load.node_targets import FILE_NAME, NodeTargets, other_targets, published_port
from pytest_swarm.load.project.scan import LocustProject, scan_project
from pytest_swarm.load.sweep_channel import SweepChannel
from pytest_swarm.measure.service_load import ServiceLoad
from swarm_loadgen.config import SAFE_METHODS, PublishedPorts
from swarm_loadgen.sweep.messages import Order

OldTree = Callable[[Path], Path]
"""Returns the counterpart of a path in the checkout of the old version."""


def old_project(settings: LoadSettings, old_tree: OldTree) -> LocustProject | None:
    """Return the old version's file; None if there is none, or the release changes nothing that it uses."""
    assert settings.locustfile is not None
    new = scan_project(settings.locustfile, settings.options, settings.env)
    pairs = [(path, old_tree(path)) for path in (*new.modules, *new.named_paths)]
    has_changed = any(old.is_file() and not filecmp.cmp(path, old, shallow=False) for path, old in pairs)
    if not has_changed or not old_tree(new.file).is_file():
        return None
    return scan_project(old_tree(new.file), settings.options, settings.env, old_tree)


def start_page_project(settings: LoadSettings) -> tuple[LocustProject, LoadSettings]:
    """Return a file that stands in for a built-in load, and its settings."""
    file = GENERATOR / "locustfiles" / "start_page.py"
    path, name = (settings.path, settings.shown_path) if settings.method in SAFE_METHODS else ("/", "/")
    # The others describe the load's own body.
    headers = {key: value for key, value in settings.headers.items() if not key.lower().startswith("content-")}
    env = {"START_PAGE": path, "START_PAGE_NAME": name}
    own = dataclasses.replace(settings, locustfile=file, users=1, headers=headers, env=env)
    return LocustProject(file, file.parent, [], {file}), own


class SweptFile:
    """Runs a Locust file for the sweeps of a load, until `stop`."""

    def __init__(self, load: ServiceLoad, name: str, project: LocustProject, settings: LoadSettings) -> None:
        cluster = load.swarm
        assert has_local_network(cluster)
        entrance = load.entrance
        self._name = name
        self._settings = dataclasses.replace(settings, workers=1, deadline=2 * MAX_LOAD_SECONDS)
        self._files = files_of(cluster, name)
        self._results = files_of(cluster, f"{name}-results")
        self._launcher = ContainerLauncher(cluster, name, self._files, self._results, project)
        self._targets = NodeTargets(cluster, entrance, settings.targets, settings.port)
        self._others = other_targets(cluster, entrance, settings.targets)
        self._port = published_port(entrance, settings.port)
        self._first_node = cluster.nodes[0].address
        proxied = load.service.published_ports if load.is_proxied else []
        is_target_fixed = "port" not in settings.left_to_file
        self._ports = PublishedPorts(entrance.published_ports, list(self._others), proxied, is_target_fixed, True)
        self.channel = SweepChannel(self._files, self._results, self._exit_reason)

    def prepare(self) -> None:
        """Start to import Locust. The file itself runs only at `start`."""
        self._results.mkdir(parents=True, exist_ok=True)
        self._launcher.prepare(self._settings.env, has_control=False)

    def start(self, twin: Mapping[int, str] | None = None) -> None:
        """Return when the file has been imported, and its listeners have run. Raises SweepFailed.

        With `twin`, the file reaches only its addresses, in place of the published ports.
        """
        launcher = self._launcher
        ports = self._ports
        if twin is None:
            for targets in (self._targets, *self._others.values()):
                targets.start(self._files)
            target = self._targets.current[0]
        else:
            # The file sees the stack's own port, which an application may expect in the Host header.
            target = f"{self._first_node}:{self._port}"
            others = {port: twin[port] for port in twin if port != self._port}
            ports = dataclasses.replace(ports, entrance=[self._port], others=list(others))
            (self._files / FILE_NAME).write_text(twin[self._port], encoding="ascii")
            for port, address in others.items():
                (self._files / f"{FILE_NAME}-{port}").write_text(address, encoding="ascii")
        workload = user_workload(self._settings, launcher.locustfile, target, ports=ports)
        workload = dataclasses.replace(workload, only_sweeps=True)
        launcher.start(build_config(self._settings, workload, self._name, "", launcher.files, launcher.results))
        self.channel.send(Order())
        self.channel.receive()

    def stop(self) -> None:
        for targets in (self._targets, *self._others.values()):
            targets.stop()
        try:
            self._launcher.stop()
        finally:
            for folder in (self._files, self._results):
                shutil.rmtree(folder, ignore_errors=True)

    def _exit_reason(self) -> str:
        if self._launcher.is_running():
            return ""
        mask = output_mask(self._launcher, self._settings.env)
        return self._launcher.interruption() or exit_reason(self._launcher.output(), self._launcher.user, mask)
