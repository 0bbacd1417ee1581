"""Takes the values out of what an archive tells of services, for passwords are among them. Names stay. Pure.

Services are given secrets in variables, arguments, labels and options of drivers. Logs repeat them: the values of all
variables are looked for in every other text too.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any

from pytest_swarm.host.ownership import LABEL
from swarm_loadgen.masking import Mask, printable

HIDDEN = "***"

_SHORTEST = 6
"""Shorter values are words and numbers that a log is full of."""
_ENVIRONMENT = ("env",)
_MAPS = ("labels", "options", "driveropts", "attributes")
_COMMANDS = ("command", "cmd", "entrypoint", "test")
_ARGUMENTS = ("args",)
_WHOLE = ("jointokens", "data", "unlockkey")
_OPEN_PREFIXES = ("com.docker.", "swarm.", LABEL)
"""What the names of labels begin with whose values an engine or this project has set."""
_OPEN_ATTRIBUTES = re.compile(r"name|image|container|driver|type|signal|exitCode|execID|scope|\w+\.(new|old|id)")
"""Of events. An event of a container has the container's labels between them."""
_PROGRAM = re.compile(r"[\w./-]+")
_LOGIN = re.compile(r"(?<=://)[^\s/@\"']+(?=@)")
_PASSWORD = re.compile(r"://[^\s/@:]*:([^\s/@]+)@")


def without_values(files: Mapping[str, str], supplied: Collection[str] = ()) -> dict[str, str]:
    """Return the texts without values, by the same names; those that are JSON, or a line of it each, stay so.

    `supplied` are values that no specification shows, such as the contents of secrets and the headers of a load.
    """
    parsed = {name: _parse(text) for name, text in files.items()}
    values, names = set[str](), set[str]()
    for documents in parsed.values():
        for document in documents or ():
            values.update(_values_in(document))
            names.update(_names_in(document))
    hide = _hider(values - names, Mask.of(each for each in supplied if each not in names))
    return {
        name: hide(files[name])
        if documents is None
        else "\n".join(json.dumps(_cleaned("", document, hide)) for document in documents)
        for name, documents in parsed.items()
    }


def _parse(text: str) -> list[Any] | None:
    """The documents of a text, or None if it is something else. Lists are what an API answers, lines are events."""
    for parts in ([text], text.splitlines()):
        try:
            documents = [json.loads(part) for part in parts]
        except ValueError:
            continue
        return documents if all(isinstance(each, dict | list) for each in documents) else None
    return None


def _hider(values: Iterable[str], mask: Mask) -> Callable[[str], str]:
    """Hides these values in a text, and the logins in its URLs."""
    parts = {line.strip() for value in values for line in (*value.splitlines(), *_PASSWORD.findall(value))}
    words = sorted((part for part in parts if len(part) >= _SHORTEST), key=len, reverse=True)
    known = re.compile("|".join(rf"(?<!\w){re.escape(word)}(?!\w)" for word in words)) if words else None

    def hide(text: str) -> str:
        text = printable(text)
        return _LOGIN.sub(HIDDEN, mask(known.sub(HIDDEN, text) if known is not None else text))

    return hide


def _values_in(item: Any, key: str = "") -> Iterator[str]:
    """The values of all variables."""
    if isinstance(item, dict):
        for name, value in item.items():
            yield from _values_in(value, name.lower())
    elif isinstance(item, list):
        for each in item:
            if key in _ENVIRONMENT and isinstance(each, str):
                yield each.partition("=")[2]
            else:
                yield from _values_in(each)


def _names_in(item: Any) -> Iterator[str]:
    """What services, nodes and networks are called: without it, nobody could read the rest."""
    if isinstance(item, list):
        for each in item:
            yield from _names_in(each)
    elif isinstance(item, dict):
        for name, value in item.items():
            if name in ("Name", "Hostname") and isinstance(value, str):
                yield value
            else:
                yield from _names_in(value)


def _cleaned(key: str, item: Any, hide: Callable[[str], str]) -> Any:
    """An item of a document without values, by the key that it stands under."""
    key = key.lower()
    if key in _WHOLE and item:
        return HIDDEN
    if isinstance(item, str):
        if key in _COMMANDS:
            return " ".join(_words(item.split(" ", 1), has_program=True))
        # The action of an event, such as `exec_create: /bin/sh -c ...`.
        return f"{item.partition(': ')[0]}: {HIDDEN}" if item.startswith("exec_") and ": " in item else hide(item)
    if isinstance(item, list):
        texts = [each for each in item if isinstance(each, str)]
        if key in (*_COMMANDS, *_ARGUMENTS):
            return _words(texts, has_program=key in _COMMANDS)
        if key in (*_ENVIRONMENT, "labels"):
            return [f"{name}={HIDDEN}" if sign else name for name, sign, _ in (each.partition("=") for each in texts)]
        return [_cleaned("", each, hide) for each in item]
    if isinstance(item, dict):
        if key in _MAPS:
            return {name: _cleaned("", value, hide) if _is_open(key, name) else HIDDEN for name, value in item.items()}
        return {name: _cleaned(name, value, hide) for name, value in item.items()}
    return item


def _is_open(key: str, name: str) -> bool:
    """Whether the value of a label, an option or an attribute was set by no user."""
    is_attribute = key == "attributes" and _OPEN_ATTRIBUTES.fullmatch(name) is not None
    return is_attribute or name.startswith(_OPEN_PREFIXES)


def _words(words: list[str], *, has_program: bool) -> list[str]:
    """A command without its values: the program and the names of its options stay."""
    kept = 0
    if has_program:
        kept = 2 if words[:1] == ["CMD"] else 1
    return [word if number < kept and _PROGRAM.fullmatch(word) else _option(word) for number, word in enumerate(words)]


def _option(word: str) -> str:
    name, sign, _ = word.partition("=")
    if re.fullmatch(r"--[\w-]+", name):
        return f"{name}={HIDDEN}" if sign else name
    # A value may follow the letter of a short option: mysql -psecret.
    return word if re.fullmatch(r"-\w", word) else HIDDEN
