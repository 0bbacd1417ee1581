"""Redacts the values in a failure archive that may be secrets, and keeps the names.

Services receive secrets through environment variables, arguments, labels and driver options. Logs may repeat them, so
the values of all environment variables are also redacted in every other text.
"""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from pytest_swarm.runtime.host.ownership import LABEL
from pytest_swarm.runtime.secret_values import argument_value, secret_values
from swarm_loadgen.masking import Mask

REDACTED = "***"

_MIN_LENGTH = 6  # shorter values are words and numbers that occur throughout a log
_MAP_KEYS = ("labels", "options", "driveropts", "attributes")
_COMMAND_KEYS = ("command", "cmd", "entrypoint", "test")
_SECRET_KEYS = ("jointokens", "data", "unlockkey")
_PUBLIC_PREFIXES = ("com.docker.", "swarm.", LABEL)  # labels that an engine or this project sets
_PUBLIC_ATTRIBUTES = re.compile(r"name|image|container|driver|type|signal|exitCode|execID|scope|\w+\.(new|old|id)")
"""Event attributes that are safe to show. A container event mixes them with the container's labels."""
_USERINFO = re.compile(r"(?<=://)[^\s/]*@")  # programs print passwords with an unencoded `#`, `?` or `@`
_PROGRAM = re.compile(r"[\w./-]+")


def redact(files: Mapping[str, str], supplied: Collection[str] = ()) -> dict[str, str]:
    """Return the redacted files under the same names. JSON and JSON Lines files remain valid.

    `supplied` lists values that appear in no spec, such as the contents of secrets and the headers of a load.
    """
    parsed = {name: _parse(text) for name, text in files.items()}
    values = set[str]()
    names = set[str]()
    for key, value in _members(list(parsed.values())):
        if key in ("Name", "Hostname") and isinstance(value, str):
            # The archive would be unreadable without the names of services, nodes and networks.
            names.add(value)
        elif key.lower() == "env" and isinstance(value, list):
            values.update(variable.partition("=")[2] for variable in value if isinstance(variable, str))
    parts = {part for value in values - names for part in (*value.splitlines(), *secret_values([("", value)]))}
    variables = dataclasses.replace(Mask.of(part for part in parts if len(part) >= _MIN_LENGTH), replacement=REDACTED)
    mask = Mask.of(secret for secret in supplied if secret not in names)

    def hide(text: str) -> str:
        return _USERINFO.sub(f"{REDACTED}@", mask(variables.clean(text)))

    return {
        name: hide(files[name])
        if documents is None
        else "\n".join(json.dumps(_redact_item("", document, hide)) for document in documents)
        for name, documents in parsed.items()
    }


def _parse(text: str) -> list[Any] | None:
    """Parse an API response (JSON) or a list of events (JSON Lines). Return None for any other text."""
    for parts in ([text], text.splitlines()):
        try:
            documents = [json.loads(part) for part in parts]
        except ValueError:
            continue
        return documents if all(isinstance(document, dict | list) for document in documents) else None
    return None


def _members(item: Any) -> Iterator[tuple[str, Any]]:
    """Yield the key and the value of every object member, at any depth."""
    if isinstance(item, dict):
        for key, value in item.items():
            yield key, value
            yield from _members(value)
    elif isinstance(item, list):
        for element in item:
            yield from _members(element)


def _redact_item(key: str, item: Any, hide: Callable[[str], str]) -> Any:
    """Redact a JSON value according to the key that it is stored under."""
    key = key.lower()
    if key in _SECRET_KEYS and item:
        return REDACTED
    if isinstance(item, str):
        if key in _COMMAND_KEYS:
            return " ".join(_redact_command(item.split(" ", 1), has_program=True))
        # The action of an event, such as `exec_create: /bin/sh -c ...`.
        return f"{item.partition(': ')[0]}: {REDACTED}" if item.startswith("exec_") and ": " in item else hide(item)
    if isinstance(item, list):
        texts = [element for element in item if isinstance(element, str)]
        if key in (*_COMMAND_KEYS, "args"):
            return _redact_command(texts, has_program=key in _COMMAND_KEYS)
        if key in ("env", "labels"):
            return [f"{name}={REDACTED}" if sign else name for name, sign, _ in (text.partition("=") for text in texts)]
        return [_redact_item("", element, hide) for element in item]
    if isinstance(item, dict):
        if key in _MAP_KEYS:
            return {
                name: _redact_item("", value, hide) if _is_public(key, name) else REDACTED
                for name, value in item.items()
            }
        return {name: _redact_item(name, value, hide) for name, value in item.items()}
    return item


def _is_public(key: str, name: str) -> bool:
    """Whether a label, an option or an attribute was set by the engine or this project rather than by a user."""
    is_attribute = key == "attributes" and _PUBLIC_ATTRIBUTES.fullmatch(name) is not None
    return is_attribute or name.startswith(_PUBLIC_PREFIXES)


def _redact_command(words: list[str], *, has_program: bool) -> list[str]:
    """Redact a command, except for the program and the option names."""
    kept = 0
    if has_program:
        kept = 2 if words[:1] == ["CMD"] else 1
    return [
        word if number < kept and _PROGRAM.fullmatch(word) else _redact_argument(word)
        for number, word in enumerate(words)
    ]


def _redact_argument(word: str) -> str:
    value = argument_value(word)
    return word.removesuffix(value) + REDACTED if value else word
