"""Translates Docker Compose's model to the format of `docker stack deploy`. Pure.

`keys.py` decides which keys are dropped, and which of those a note lists.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from pytest_swarm.cluster.compose.keys import KEYS, deployed_part
from pytest_swarm.runtime.errors import ExpectedError

Body = dict[str, Any]
Dependencies = Mapping[str, Mapping[str, Any]]
"""The `depends_on` of a service: the `condition` and `required` of each dependency."""
STARTED = "service_started"
COMPLETED = "service_completed_successfully"


def word_set(text: str) -> frozenset[str]:
    return frozenset(text.split())


def note(template: str, items: Collection[str], separator: str = ", ") -> list[str]:
    """Return one note that lists the items in place of `{}`, or no note if there are no items."""
    return [template.format(separator.join(items))] if items else []


_SECTIONS = ("configs", "networks", "secrets", "volumes")
_LIMITS = (
    ("cpus", "limits", "cpus"),
    ("mem_limit", "limits", "memory"),
    ("pids_limit", "limits", "pids"),
    ("mem_reservation", "reservations", "memory"),
)


class BadStack(ExpectedError):
    """The stack cannot be tested as it is. The one-line message explains what to change."""


class _Ignored:
    """Collects the dropped keys, with the services or resources that had them."""

    def __init__(self) -> None:
        self._owners: dict[str, dict[str, dict[str, None]]] = {}

    def add(self, key: str, owner: str, template: str = "a swarm ignores {}") -> None:
        self._owners.setdefault(template, {}).setdefault(key, {})[owner] = None

    def keep(self, body: Mapping[str, Any] | None, section: str, owner: str) -> Body:
        """Return the deployed keys of a service or a resource."""
        return deployed_part(body, section, lambda path: self.add(path.removeprefix(f"{section}."), owner))

    def notes(self) -> list[str]:
        return [
            template.format(", ".join(f"{key} ({', '.join(owners[key])})" for key in sorted(owners)))
            for template, owners in self._owners.items()
        ]


def translate(
    model: Mapping[str, Any], variables: Mapping[str, str], included: Mapping[str, str] | None = None
) -> tuple[Body, list[str]]:
    """Return the stack's configuration and notes. Secrets and configs may come from `variables`. Raises BadStack.

    `included` has the contents that secrets get from the variables of included projects.
    """
    # Compose builds with an empty value if a secret's variable is not set.
    defaults = {"secrets": dict.fromkeys(unmounted_secrets(model), "") | dict(included or {}), "configs": {}}
    ignored = _Ignored()
    declared: Mapping[str, Body] = model.get("services") or {}
    _require_definitions(model, declared)
    jobs = awaited_services(model)
    services = {name: _service(name, body, name in jobs, ignored) for name, body in declared.items()}
    notes = _add_aliases(declared, services)
    configuration: Body = {"services": services}
    for section in _SECTIONS:
        for name, body in (model.get(section) or {}).items():
            entry = configuration.setdefault(section, {})[name] = ignored.keep(body, section, name)
            if variable := entry.pop("environment", None):
                entry["content"] = variables.get(variable, defaults[section].get(name))
                if entry["content"] is None:
                    raise BadStack(f"the {section[:-1]} {name} comes from the variable {variable}, which is not set")
            if "file" in entry or "content" in entry:
                # A later file may give a source for what an earlier one declares external.
                entry.pop("external", None)
    for section in model.keys() - word_set(KEYS[""].deployed):
        if isinstance(model[section], dict) and not section.startswith("x-"):
            ignored.add(section, ", ".join(model[section]))
    return configuration, [*notes, *ignored.notes()]


def unmounted_secrets(model: Mapping[str, Any]) -> set[str]:
    """Return the secrets that no task needs, such as those of builds."""
    services = (model.get("services") or {}).values()
    mounted = {entry["source"] for body in services for entry in body.get("secrets") or ()}
    return set(model.get("secrets") or ()) - mounted


def dependencies_in(model: Mapping[str, Any]) -> dict[str, Dependencies]:
    """Return the `depends_on` of each service. A link implies one."""
    services = model.get("services") or {}
    found: dict[str, Dependencies] = {}
    for name, body in services.items():
        linked = [link.partition(":")[0] for link in body.get("links") or ()]
        implied = {other: {"condition": STARTED, "required": True} for other in linked if other in services}
        found[name] = implied | (body.get("depends_on") or {})
    return found


def awaited_services(model: Mapping[str, Any]) -> frozenset[str]:
    """Return the services whose completion another service waits for."""
    bodies = (model.get("services") or {}).values()
    dependencies = [dependency for body in bodies for dependency in (body.get("depends_on") or {}).items()]
    return frozenset(name for name, how in dependencies if how["condition"] == COMPLETED)


def _require_definitions(model: Mapping[str, Any], services: Mapping[str, Body]) -> None:
    for name, body in services.items():
        used = {
            "configs": [config["source"] for config in body.get("configs") or ()],
            "networks": [network for network in body.get("networks") or () if network != "default"],
            "secrets": [secret["source"] for secret in body.get("secrets") or ()],
            "volumes": [volume.get("source") for volume in body.get("volumes") or () if volume["type"] == "volume"],
        }
        for section, sources in used.items():
            for source in filter(None, sources):
                if source not in (model.get(section) or {}):
                    raise BadStack(f"service {name} uses the {section[:-1]} {source}, which the file does not define")


def _service(name: str, declared: Body, is_job: bool, ignored: _Ignored) -> Body:
    """Translate one service. `is_job` means that another service waits for it to complete."""
    if any(dependency["condition"] != STARTED for dependency in (declared.get("depends_on") or {}).values()):
        ignored.add("depends_on", name, "the first deploy follows the conditions of {}, which a swarm ignores")
    body = ignored.keep(declared, "services", name)
    _move_into_deploy(name, body, is_job, ignored)
    _convert_values(body)
    _convert_mounts(name, body, ignored)
    _clear_entrypoint(name, body, ignored)
    return body


def _convert_mounts(name: str, body: Body, ignored: _Ignored) -> None:
    """A swarm's tmpfs has no owner and cannot run programs, so only a service that could not write at all gets one."""
    volumes = body.get("volumes") or []
    if any("subpath" in volume.get("volume", ()) for volume in volumes):
        ignored.add("volumes.volume.subpath", name, "older versions of docker stack deploy ignore {}")
    targets = {entry.partition(":")[0] for entry in body.pop("tmpfs", ())} - {volume["target"] for volume in volumes}
    if targets and body.get("read_only"):
        body["volumes"] = [*volumes, *({"type": "tmpfs", "target": target} for target in sorted(targets))]
        ignored.add("tmpfs", name, "a swarm ignores {}; here it becomes a volume of `type: tmpfs`, without its options")
    elif targets:
        ignored.add("tmpfs", name)


def _clear_entrypoint(name: str, body: Body, ignored: _Ignored) -> None:
    """A swarm takes an empty list for no setting. One empty word clears the image's entrypoint, and its command too."""
    if body.get("entrypoint") != []:
        return
    if body.get("command"):
        body["entrypoint"] = [""]
        ignored.add("entrypoint: []", name, 'a swarm ignores {}; here it becomes `entrypoint: [""]`')
    else:
        ignored.add("entrypoint: []", name, "a swarm ignores {}; with a `command:`, it would apply here")


def _convert_values(body: Body) -> None:
    """Give values the form that `docker stack deploy` accepts."""
    if "ports" in body:
        body["ports"] = _ports(body["ports"])
    for volume in body.get("volumes") or ():
        if "size" in (volume.get("tmpfs") or {}):
            volume["tmpfs"]["size"] = int(volume["tmpfs"]["size"])
    for file in [*(body.get("secrets") or ()), *(body.get("configs") or ())]:
        if "mode" in file:
            file["mode"] = int(str(file["mode"]), 8)
    if "environment" in body:
        body["environment"] = {key: value for key, value in body["environment"].items() if value is not None}
    if "extra_hosts" in body:
        body["extra_hosts"] = [host.replace("=", ":", 1) for host in body["extra_hosts"]]
    if (body.get("healthcheck") or {}).get("disable"):
        body["healthcheck"] = {"disable": True}


def _ports(declared: list[Body]) -> list[Body]:
    """Expand port ranges. If a port is published twice, the last file wins, as with `docker stack deploy`."""
    found: dict[object, Body] = {}
    for port in declared:
        if "published" not in port:
            found[len(found)] = port
            continue
        first, _, last = str(port["published"]).partition("-")
        for number in range(int(first), int(last or first) + 1):
            found[number, port.get("protocol")] = {**port, "published": number}
    return list(found.values())


def _move_into_deploy(name: str, body: Body, is_job: bool, ignored: _Ignored) -> None:
    """Move container-level settings to their equivalents under `deploy`."""
    deploy = dict(body.pop("deploy", None) or {})
    resources = deploy["resources"] = dict(deploy.get("resources") or {})
    for key, kind, setting in _LIMITS:
        if (amount := body.pop(key, None)) not in (None, 0, -1, "0", "-1"):
            resources.setdefault(kind, {}).setdefault(setting, amount)
    for amounts in resources.values():
        amounts.update({key: str(amounts[key]) for key in ("cpus", "memory") if key in amounts})
    if "scale" in body:
        deploy.setdefault("replicas", body.pop("scale"))
    policy = deploy.get("restart_policy") or {}
    restart = policy.get("condition") if policy else body.get("restart")
    never_completes = is_job and restart in (None, "any", "always", "unless-stopped")
    if never_completes and restart:
        ignored.add(f"restart: {restart}", name, "an awaited service must complete, so this is ignored: {}")
    if never_completes or restart == "no":
        # By default a swarm restarts every task that exits. A failed one is still restarted: a dependency that has
        # started may not be ready.
        body.pop("restart", None)
        deploy["restart_policy"] = {**policy, "condition": "on-failure"}
    if deploy := {key: value for key, value in deploy.items() if value or key == "replicas"}:
        body["deploy"] = deploy


def _add_aliases(declared: Mapping[str, Body], services: Mapping[str, Body]) -> list[str]:
    """Turn `links` and `container_name` into network aliases, and return a note."""
    named: dict[str, str] = {}
    for name, body in declared.items():
        if container := body.get("container_name"):
            named.setdefault(container, name)
        for link in body.get("links") or ():
            service, _, alias = link.partition(":")
            if alias:
                named.setdefault(alias, service)
    named = {alias: name for alias, name in named.items() if alias not in services and name in services}
    for alias, name in named.items():
        networks = services[name].setdefault("networks", {"default": {}})
        for network in networks.values():
            network.setdefault("aliases", []).append(alias)
    aliases = [f"{alias} ({name})" for alias, name in named.items()]
    return note("docker stack deploy ignores links and container_name; here they become network aliases: {}", aliases)
