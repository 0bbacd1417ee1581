"""Says in the words of `docker stack deploy` what `docker compose` has read. Pure.

What means something in a swarm is translated. Everything else is left out, and one note names it: Docker's command
would refuse a key that it does not know.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from pytest_swarm.runtime.errors import ExpectedError

Body = dict[str, Any]


def words(text: str) -> frozenset[str]:
    """Each word of the text."""
    return frozenset(text.split())


_OF_SERVICES = words(
    "build cap_add cap_drop command configs credential_spec deploy dns dns_search entrypoint environment extra_hosts "
    "healthcheck hostname image init isolation labels logging networks ports read_only restart secrets stdin_open "
    "stop_grace_period stop_signal sysctls tmpfs tty ulimits user volumes working_dir"
)
"""What `docker stack deploy` does something with; `build` is for the images that are missing here."""
_OF_ENTRIES = {
    "configs": words("source target uid gid mode"),
    "ports": words("mode target published protocol"),
    "secrets": words("source target uid gid mode"),
    "volumes": words("type source target read_only consistency bind volume tmpfs"),
}
_OF_SECTIONS = {
    "configs": words("name file content external labels template_driver"),
    "networks": words("name driver driver_opts ipam external internal attachable labels"),
    "secrets": words("name file content external labels driver driver_opts template_driver"),
    "volumes": words("name driver driver_opts external labels"),
}
_NO_NOTE = words("attach depends_on develop expose platform ports.app_protocol ports.name pull_policy")
"""What nobody misses in a test."""
_LIMITS = (
    ("cpus", "limits", "cpus"),
    ("mem_limit", "limits", "memory"),
    ("pids_limit", "limits", "pids"),
    ("mem_reservation", "reservations", "memory"),
)


class BadStack(ExpectedError):
    """The stack cannot be tested as it is; the message is one line and says what would be right."""


class _Ignored:
    """What was left out, and of what."""

    def __init__(self) -> None:
        self._owners: dict[str, dict[str, None]] = {}

    def add(self, key: str, owner: str) -> None:
        """Remember that this setting has no meaning here."""
        if key not in _NO_NOTE:
            self._owners.setdefault(key, {})[owner] = None

    def keep(self, body: Mapping[str, Any], keys: Iterable[str], owner: str, prefix: str = "") -> Body:
        """The body with these keys alone, and without those that say nothing."""
        said = {key: value for key, value in body.items() if value is not None and not key.startswith("x-")}
        for key in said:
            if key not in keys:
                self.add(prefix + key, owner)
        return {key: value for key, value in said.items() if key in keys}

    def notes(self) -> Iterator[str]:
        """One sentence about all of it, or nothing."""
        named = ", ".join(f"{key} ({', '.join(owners)})" for key, owners in sorted(self._owners.items()))
        if named:
            yield f"a swarm ignores {named}"


def translate(model: Mapping[str, Any], variables: Mapping[str, str]) -> tuple[Body, list[str]]:
    """The configuration for `docker stack deploy`, and notes; `variables` are what secrets may be made of.

    Raises BadStack.
    """
    ignored = _Ignored()
    written: Mapping[str, Body] = model.get("services") or {}
    _require_sections(model, written)
    finite = {
        wanted
        for body in written.values()
        for wanted, how in (body.get("depends_on") or {}).items()
        if how["condition"] == "service_completed_successfully"
    }
    services = {name: _service(name, body, name in finite, ignored) for name, body in written.items()}
    notes = _name_them_as_compose_does(written, services)
    configuration: Body = {"services": services}
    for section, keys in _OF_SECTIONS.items():
        entries = {
            name: ignored.keep(body or {}, keys | {"environment"}, name)
            for name, body in (model.get(section) or {}).items()
        }
        for name, entry in entries.items():
            if variable := entry.pop("environment", None):
                if variable not in variables:
                    raise BadStack(f"the {section[:-1]} {name} is made of the variable {variable}, which is not set")
                entry["content"] = variables[variable]
            if "file" in entry or "content" in entry:
                # A later file may say so of what is external in an earlier one.
                entry.pop("external", None)
            if "ipam" in entry:
                entry["ipam"] = _ipam(entry["ipam"], name, ignored)
        if entries:
            configuration[section] = entries
    return configuration, [*notes, *ignored.notes()]


def _require_sections(model: Mapping[str, Any], services: Mapping[str, Body]) -> None:
    """Raise BadStack for a service that uses what the files do not define."""
    for name, body in services.items():
        used = {
            "configs": [each["source"] for each in body.get("configs") or ()],
            "networks": [each for each in body.get("networks") or () if each != "default"],
            "secrets": [each["source"] for each in body.get("secrets") or ()],
            "volumes": [each.get("source") for each in body.get("volumes") or () if each["type"] == "volume"],
        }
        for section, sources in used.items():
            for source in filter(None, sources):
                if source not in (model.get(section) or {}):
                    raise BadStack(f"service {name} uses the {section[:-1]} {source}, which the file does not define")


def _service(name: str, written: Body, is_finite: bool, ignored: _Ignored) -> Body:
    """One service. If others wait for its end, it may end."""
    conditions = [each["condition"] for each in (written.get("depends_on") or {}).values()]
    if any(condition != "service_started" for condition in conditions):
        ignored.add("the conditions of depends_on", name)
    handled = words("scale links container_name") | {key for key, _, _ in _LIMITS}
    body = ignored.keep(written, _OF_SERVICES | handled, name)
    _move_into_deploy(name, body, is_finite, ignored)
    for key in handled:
        body.pop(key, None)
    for key, keys in _OF_ENTRIES.items():
        if key in body:
            body[key] = [ignored.keep(each, keys, name, f"{key}.") for each in body[key]]
    if "ports" in body:
        body["ports"] = _ports(body["ports"])
    for volume in body.get("volumes") or ():
        if "size" in (volume.get("tmpfs") or {}):
            volume["tmpfs"]["size"] = int(volume["tmpfs"]["size"])
    for each in [*(body.get("secrets") or ()), *(body.get("configs") or ())]:
        if "mode" in each:
            each["mode"] = int(str(each["mode"]), 8)
    if "networks" in body:
        body["networks"] = {
            network: ignored.keep(how or {}, ("aliases", "ipv4_address", "ipv6_address"), name, "networks.")
            for network, how in body["networks"].items()
        }
    if "environment" in body:
        body["environment"] = {key: value for key, value in body["environment"].items() if value is not None}
    if "extra_hosts" in body:
        body["extra_hosts"] = [each.replace("=", ":", 1) for each in body["extra_hosts"]]
    if (body.get("healthcheck") or {}).get("disable"):
        body["healthcheck"] = {"disable": True}
    return body


def _ports(written: list[Body]) -> list[Body]:
    """Each published port once: the last file that names it counts, as for `docker stack deploy`."""
    found: dict[object, Body] = {}
    for port in written:
        if "published" not in port:
            found[len(found)] = port
            continue
        first, _, last = str(port["published"]).partition("-")
        for number in range(int(first), int(last or first) + 1):
            found[number, port.get("protocol")] = {**port, "published": number}
    return list(found.values())


def _move_into_deploy(name: str, body: Body, is_finite: bool, ignored: _Ignored) -> None:
    """Put the settings of single containers where those of services are."""
    deploy = body["deploy"] = dict(body.get("deploy") or {})
    resources = deploy["resources"] = dict(deploy.get("resources") or {})
    for key, kind, setting in _LIMITS:
        if body.get(key) not in (None, 0, -1, "0", "-1"):
            resources.setdefault(kind, {}).setdefault(setting, body[key])
    for kind, keys in (("limits", "cpus memory pids"), ("reservations", "cpus memory generic_resources")):
        if kind in resources:
            amounts = ignored.keep(resources[kind], words(keys), name, "deploy.resources.")
            resources[kind] = amounts | {key: str(amounts[key]) for key in ("cpus", "memory") if key in amounts}
    if "scale" in body:
        deploy.setdefault("replicas", body["scale"])
    if "restart_policy" not in deploy and (body.get("restart") == "no" or (is_finite and "restart" not in body)):
        # A swarm starts a task again when it has ended, unless it is told that this one may end. One that fails may
        # only have come too early: a swarm does not wait for what it depends on.
        body.pop("restart", None)
        deploy["restart_policy"] = {"condition": "on-failure"}
    for key in [key for key in deploy if not deploy[key]]:
        if key != "replicas":
            del deploy[key]
    if not deploy:
        del body["deploy"]


def _name_them_as_compose_does(written: Mapping[str, Body], services: Mapping[str, Body]) -> list[str]:
    """Give services the names that `links` and `container_name` say, as aliases on their networks."""
    named: dict[str, str] = {}
    for name, body in written.items():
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
    aliases = ", ".join(f"{alias} ({name})" for alias, name in named.items())
    return (
        [f"docker stack deploy ignores links and container_name; here these names lead to services: {aliases}"]
        if named
        else []
    )


def _ipam(written: Mapping[str, Any], network: str, ignored: _Ignored) -> Body:
    ipam = ignored.keep(written, ("driver", "config"), network, "ipam.")
    if "config" in ipam:
        ipam["config"] = [ignored.keep(each, ("subnet",), network, "ipam.") for each in ipam["config"]]
    return ipam
