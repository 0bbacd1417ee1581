"""Reads the arguments of the public API by their annotations, so that each type has one parser everywhere. Pure.

An annotation such as `Annotated[float, read_seconds]` names its own parser. `runtime/values.py` has the others.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import itertools
import types
import typing
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any, Literal, TypeAlias, TypeVar

from pytest_swarm.runtime import values
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.values import BadArgument, Parser, invalid, unknown_keyword, wrong_type

__tracebackhide__ = is_expected
MAX_ITEMS = 10_000
_PARSERS: Mapping[object, Parser] = {
    bool: values.read_flag,
    int: values.read_count,
    float: values.read_number,
    str: values.read_text,
    Path: values.read_path,
}
_KNOWN_PACKAGES = ("builtins", "datetime", "itertools", "pathlib", "pytest_swarm")
_HINTS = {
    "environment": "use env",
    "ports": "use publish",
    "entrypoint": "use command",
    "mounts": "use volumes",
    "tmpfs": "use volumes",
    "memory": "use mem_limit",
    "resources": "use cpus, mem_limit, mem_reservation and pids_limit",
    "replicas": "use scale()",
}
"""Advice for keywords that other tools, or other methods, have."""

Class = TypeVar("Class", bound=type)


def read(name: str, value: object, annotation: Any) -> Any:
    """Return the value as the annotated type. Raises BadArgument."""
    origin = typing.get_origin(annotation) or annotation
    parameters = typing.get_args(annotation)
    if origin is Annotated:
        return parameters[-1](name, value)
    if origin in (typing.Union, types.UnionType):
        return _read_union(name, value, parameters)
    if origin is Literal:
        return values.read_choice(name, value, parameters)
    if origin in _PARSERS:
        return _PARSERS[origin](name, value)
    if origin in (Mapping, dict):
        return _read_mapping(name, value, *parameters)
    if parameters and issubclass(origin, Iterable):
        return _read_list(name, value, parameters[0])
    return _read_object(name, value, origin)


def read_keywords(owner: str, keywords: Mapping[str, object], annotations: Mapping[str, Any]) -> dict[str, Any]:
    """Read keywords by their annotations. `owner` names what takes them. Raises BadArgument."""
    for keyword in keywords:
        if keyword not in annotations:
            raise unknown_keyword(owner, str(keyword), annotations, _HINTS)
    return {keyword: read(keyword, value, annotations[keyword]) for keyword, value in keywords.items()}


@functools.cache
def annotations_of(owner: type) -> Mapping[str, Any]:
    return typing.get_type_hints(owner, include_extras=True)


def reads_arguments(public_class: Class) -> Class:
    """Make the public methods of a class read their arguments by their annotations."""
    for name, member in list(vars(public_class).items()):
        if inspect.isfunction(member) and (name == "__call__" or not name.startswith("_")):
            owner = public_class.__name__.lower() if name == "__call__" else name
            setattr(public_class, name, _reading(member, owner))
    return public_class


def _reading(method: Callable[..., Any], owner: str) -> Callable[..., Any]:
    signature = inspect.signature(method)
    if len(signature.parameters) == 1:
        return method

    @functools.wraps(method)
    def call(self: object, /, *arguments: object, **keywords: object) -> Any:
        annotations = _parameter_annotations(method)
        # A method with `**settings` reads those itself.
        if not any(parameter.kind is parameter.VAR_KEYWORD for parameter in signature.parameters.values()):
            read_keywords(owner, keywords, dict.fromkeys(annotations, Any))
        try:
            bound = signature.bind(self, *arguments, **keywords)
        except TypeError as error:
            raise BadArgument(f"{owner}: {error}") from None
        for name in bound.arguments.keys() & annotations.keys():
            bound.arguments[name] = read(name, bound.arguments[name], annotations[name])
        return method(*bound.args, **bound.kwargs)

    return call


@functools.cache
def _parameter_annotations(method: Callable[..., Any]) -> Mapping[str, Any]:
    annotations: dict[str, Any] = {}
    for name, parameter in list(inspect.signature(method).parameters.items())[1:]:
        if parameter.kind is not parameter.VAR_KEYWORD:
            # The annotation is source text of this package.
            annotation = eval(parameter.annotation, method.__globals__)
            is_variadic = parameter.kind is parameter.VAR_POSITIONAL
            annotations[name] = types.GenericAlias(Sequence, annotation) if is_variadic else annotation
    return annotations


def _read_union(name: str, value: object, members: Sequence[Any]) -> Any:
    """Prefer a member that the value already is. Otherwise take the first that accepts it."""
    if value is None and types.NoneType in members:
        return None
    candidates = [member for member in members if member is not types.NoneType]
    matching = [member for member in candidates if _is_instance(value, member)]
    first, *others = matching[:1] or candidates
    try:
        return read(name, value, first)
    except BadArgument:
        for member in others:
            with contextlib.suppress(BadArgument):
                return read(name, value, member)
        raise


def _is_instance(value: object, annotation: Any) -> bool:
    origin = typing.get_origin(annotation) or annotation
    if getattr(origin, "_is_protocol", False):
        return all(hasattr(type(value), name) or name in getattr(value, "__dict__", ()) for name in _members(origin))
    return isinstance(origin, type) and origin is not Any and isinstance(value, origin)


def _members(protocol: type) -> list[str]:
    return [name for name in vars(protocol) if not name.startswith("_")]


def _read_object(name: str, value: object, expected: Any) -> object:
    """An object of another class passes if it may be a test's stand-in: a mock, or one of the test's own classes."""
    package = type(value).__module__.partition(".")[0]
    may_stand_in = package not in _KNOWN_PACKAGES
    if expected not in (Any, object) and not may_stand_in and not _is_instance(value, expected):
        raise wrong_type(name, value, f"a {expected.__name__}")
    return value


def _read_list(name: str, value: object, item_type: Any) -> tuple[Any, ...]:
    """One item counts as a list of it."""
    is_one = isinstance(value, str | bytes | Mapping) or not isinstance(value, Iterable)
    given = [value] if is_one else _limited(name, typing.cast(Iterable[object], value))
    _require_short(name, given)
    return tuple(read(name, item, item_type) for item in given)


def _read_mapping(name: str, value: object, key_type: Any, value_type: Any) -> dict[Any, Any]:
    """A list of `KEY=VALUE` texts counts as a mapping."""
    pairs: list[tuple[object, object]] = []
    if isinstance(value, Mapping):
        pairs = _limited(name, value.items())
    elif isinstance(value, str | list | tuple):
        for text in _read_list(name, value, str):
            key, equals, item = text.partition("=")
            if not equals:
                raise invalid(name, "has an item without '=': expected a dict, or a list of 'KEY=VALUE'")
            pairs.append((key, item))
    else:
        raise wrong_type(name, value, "a dict")
    _require_short(name, itertools.chain(*pairs))
    return {read(name, key, key_type): read(name, item, value_type) for key, item in pairs}


def _limited(name: str, items: Iterable[Any]) -> list[Any]:
    first = list(itertools.islice(items, MAX_ITEMS + 1))
    if len(first) > MAX_ITEMS:
        raise invalid(name, f"is too long: expected at most {MAX_ITEMS} items")
    return first


def _require_short(name: str, items: Iterable[object]) -> None:
    if sum(len(item) for item in items if isinstance(item, str)) > values.MAX_TEXT_LENGTH:
        raise invalid(name, f"is too long: expected at most {values.MAX_TEXT_LENGTH} characters in total")


def read_command(name: str, value: object) -> tuple[str, ...]:
    return values.split_command(name, value) if isinstance(value, str) else _read_list(name, value, str)


Command: TypeAlias = Annotated[str | Sequence[str], read_command]
"""The arguments of a command, or a command line that is split as a shell would."""
