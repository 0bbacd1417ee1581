"""Translates the volumes, secrets, configs and resource limits of `deploy` and `update`, as those of a stack are.

The keywords become a Compose file with one service. Compose reads it, the stack's plan provides its files, and
`docker stack deploy` turns it into a specification, as a draft without tasks.
"""

from __future__ import annotations

import dataclasses
import json
import os
import re
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any, cast

from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.compose_program import normalize
from pytest_swarm.cluster.compose.drafts import draft_body
from pytest_swarm.cluster.compose.payloads import KINDS, digest_of
from pytest_swarm.cluster.compose.plan import MOUNT_HINT, StackPlan, plan_stack
from pytest_swarm.cluster.compose.provisioning import StackCluster, provide, run_stack_deploy
from pytest_swarm.cluster.compose.translation import BadStack, Body, translate
from pytest_swarm.cluster.services.one_shot import remove_service
from pytest_swarm.cluster.services.service_options import COMPOSE_FIELDS, Spec
from pytest_swarm.cluster.services.service_spec import pinned_image_of
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.values import BadArgument, invalid, unexpected

__tracebackhide__ = is_expected
_NAMESPACE = "swarm-rollout"
_MAX_FILE_BYTES = 500 * 1024 - 1  # the limit of a swarm
_MAX_ENTRIES = 100
_MAX_MODEL_LENGTH = 100_000
_ONE_DRAFT = threading.Lock()


@dataclasses.dataclass(frozen=True)
class Translation:
    """A specification with the translated fields. `needs_one_node` means that an update elsewhere would lose data."""

    spec: Spec
    needs_one_node: bool = False


def translate_options(swarm: Swarm, spec: Spec, options: Mapping[str, Any], labels: Mapping[str, str]) -> Translation:
    """Provide what the options of the service `spec` need, with these labels. Raises BadArgument."""
    given = {name: value for name, value in options.items() if name in COMPOSE_FIELDS and value}
    cluster = cast(StackCluster, swarm)
    name = spec["Name"]
    try:
        plan = _plan(swarm, spec, given, labels)
        for note in plan.notes:
            swarm.progress(f"{name}: {note}")
        # The caller pins the service to a node by its name, so no node needs a label.
        provide(cluster, dataclasses.replace(plan, machines=()))
        return Translation(_draft(swarm, plan, plan.configuration["services"][name]), bool(plan.machines))
    except BadStack as error:
        reason = re.sub(rf"services[.\[]{re.escape(name)}\]?\.", "", str(error))
        raise BadArgument(f"{' or '.join(given)} of {name}: {reason}") from None


def _plan(swarm: Swarm, spec: Spec, given: Mapping[str, Any], labels: Mapping[str, str]) -> StackPlan:
    name = spec["Name"]
    for keyword, value in given.items():
        if isinstance(value, tuple | dict) and len(value) > _MAX_ENTRIES:
            raise invalid(keyword, f"is too long: expected at most {_MAX_ENTRIES} items")
    files = {kind: _files(kind, given.get(kind) or {}, labels) for kind in KINDS}
    body = _read_by_compose(swarm, name, {key: value for key, value in given.items() if key not in KINDS})
    for mount in body.get("volumes") or ():
        if not str(mount.get("target")).startswith("/"):
            raise unexpected("volumes", mount.get("target"), "an absolute path in the container, as in 'data:/data'")
    body |= _placement_of(spec)
    model: Body = {"services": {name: body}, "networks": {"default": {"labels": dict(labels)}}}
    volumes = [mount.get("source") for mount in body.get("volumes") or () if mount["type"] == "volume"]
    model["volumes"] = {volume: {"name": volume, "labels": dict(labels)} for volume in volumes if volume}
    for kind, by_target in files.items():
        body[kind] = [{"source": file["name"], "target": target} for target, file in by_target.items()]
        model[kind] = {file["name"]: file for file in by_target.values()}
    configuration, notes = translate(model, {})
    has_constraints = bool(lookup(spec, "TaskTemplate.Placement.Constraints"))
    pinnable = [] if has_constraints else [name]
    plan = plan_stack(_NAMESPACE, Merged(configuration, notes=tuple(notes)), "ingress", updated=pinnable)
    if plan.missing:
        raise BadStack("; ".join(str(problem).removesuffix(MOUNT_HINT) for problem in plan.missing))
    return plan


def _read_by_compose(swarm: Swarm, name: str, keys: Mapping[str, Any]) -> Body:
    """Return the keys in Compose's long syntax, with absolute paths."""
    if not keys:
        return {}
    try:
        text = json.dumps({"services": {name: keys}}, default=_path_as_text, ensure_ascii=False)
    except (TypeError, ValueError, RecursionError):
        raise invalid(
            "volumes", "has a value that a Compose file cannot have: expected text, numbers or paths"
        ) from None
    if len(text) > _MAX_MODEL_LENGTH:
        raise BadStack(f"expected at most {_MAX_MODEL_LENGTH} characters")
    return dict(normalize(text, swarm.progress)["services"][name])


def _path_as_text(value: Any) -> str:
    return str(Path(value).absolute())


def _placement_of(spec: Spec) -> Body:
    """Return the keys that decide whether a service can stay on the node with its volumes."""
    ports = [
        {"target": port["TargetPort"], "published": port["PublishedPort"], "mode": port.get("PublishMode")}
        for port in lookup(spec, "EndpointSpec.Ports") or ()
        if port.get("PublishedPort")
    ]
    replicas = lookup(spec, "Mode.Replicated.Replicas")
    deploy = {"mode": "global"} if replicas is None else {"replicas": replicas}
    update = {"order": lookup(spec, "UpdateConfig.Order") or "stop-first"}
    return {"image": pinned_image_of(spec), "ports": ports, "deploy": {**deploy, "update_config": update}}


def _files(kind: str, sources: Mapping[str, str | Path | None], labels: Mapping[str, str]) -> dict[str, Body]:
    """Return the definition of each secret or config by its target. Equal content gets the same name."""
    files: dict[str, Body] = {}
    for target, source in sources.items():
        if source is None:
            continue
        content = _content_of(kind, source)
        if not target or not 0 < len(content) <= _MAX_FILE_BYTES:
            raise invalid(kind, "has an empty name, or an empty or large file: expected 1 byte to 500 kB")
        digest = digest_of(content)
        origin = {"content": source} if isinstance(source, str) else {"file": os.path.abspath(source)}
        files[target] = {"name": f"{_NAMESPACE}-{digest[:16]}", "labels": dict(labels), **origin}
    return files


def _content_of(kind: str, source: str | Path) -> bytes:
    if isinstance(source, str):
        return source.encode()
    try:
        if not source.is_file():
            raise invalid(kind, "names {path}, which is not a file", path=source.absolute())
        with source.open("rb") as file:
            return file.read(_MAX_FILE_BYTES + 1)
    except OSError as error:
        raise invalid(kind, "names {path}, which cannot be read: {why}", path=source, why=error.strerror) from None


def _draft(swarm: Swarm, plan: StackPlan, body: Body) -> Spec:
    with _ONE_DRAFT:
        try:
            run_stack_deploy(cast(StackCluster, swarm)._manager(), plan, {"draft": draft_body(body)})
            return dict(swarm.api.inspect_service(f"{_NAMESPACE}_draft")["Spec"])
        finally:
            remove_service(swarm, f"{_NAMESPACE}_draft")
