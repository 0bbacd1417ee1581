"""No key of Compose's schema is dropped in silence."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.compose.compose_program import compose_command
from pytest_swarm.cluster.compose.keys import KEYS
from pytest_swarm.cluster.compose.translation import translate

AS_A_WHOLE = (
    # Compose itself reads these.
    *("include", "services.build", "services.env_file", "services.extends"),
    *(f"{section}.external" for section in ("configs", "networks", "secrets", "volumes")),
    # The plan removes these, with a note.
    *("services.ulimits", "services.deploy.resources.reservations.generic_resources"),
)
LIKE_SERVICES = ("jobs", "services.pre_start")


@pytest.fixture
def schema(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The schema that is embedded in the pinned Docker Compose."""
    monkeypatch.setattr("pytest_swarm.cluster.compose.compose_program._plugin_version", lambda _: ())
    program = Path(compose_command(print)[0]).read_bytes()
    start = program.rindex(b"{", 0, re.search(rb'"\$id": "compose_spec\.json"', program).start())
    return dict(json.JSONDecoder().raw_decode(program[start : start + 500_000].decode(errors="replace"))[0])


def properties(schema: dict[str, Any], node: Any) -> Iterator[tuple[str, Any]]:
    """Yield the keys of a mapping, of a list's items, or of entries that the user names."""
    if not isinstance(node, dict):
        return
    yield from node.get("properties", {}).items()
    inner = [node.get("items"), node.get("additionalProperties"), *node.get("patternProperties", {}).values()]
    inner += [option for kind in ("oneOf", "anyOf", "allOf") for option in node.get(kind, ())]
    if "$ref" in node:
        _, section, name = node["$ref"].split("/")
        inner.append(schema[section][name])
    for each in inner:
        yield from properties(schema, each)


def declared_keys(schema: dict[str, Any], node: Any, path: str = "") -> Iterator[tuple[str, str]]:
    """What is inside an ignored key is ignored with it."""
    for key, inner in properties(schema, node):
        yield path, key
        below = f"{path}.{key}".lstrip(".")
        is_applied = path in KEYS and key in f"{KEYS[path].deployed} {KEYS[path].read}".split()
        if is_applied and below not in AS_A_WHOLE:
            yield from declared_keys(schema, inner, "services" if below in LIKE_SERVICES else below)


def test_each_key_of_the_schema_has_exactly_one_entry(schema: dict[str, Any]) -> None:
    entries = [(path, key) for path, keys in KEYS.items() for key in " ".join(keys).split()]
    entries.remove(("secrets", "content"))  # the keywords of `deploy` add it

    assert sorted(entries) == sorted(set(declared_keys(schema, schema)))


def test_a_key_at_any_depth_or_of_a_newer_version_is_dropped_with_a_note() -> None:
    volume = {"type": "tmpfs", "target": "/t", "tmpfs": {"size": "1", "mode": 448}}
    web = {"volumes": [volume], "networks": {"default": {"ipv4_address": "10.0.0.2"}}, "deploy": {"novelty": 1}}

    configuration, notes = translate({"services": {"web": web}}, {})

    kept = {"volumes": [{**volume, "tmpfs": {"size": 1}}], "networks": {"default": {}}}
    assert configuration["services"]["web"] == kept
    assert notes == ["a swarm ignores deploy.novelty (web), networks.ipv4_address (web), volumes.tmpfs.mode (web)"]
