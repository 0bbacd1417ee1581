"""Messages that name settings, which each front end spells differently. Pure.

A template has ordinary format fields for its parameters, and three for settings:

    field                  in a test        on the command line
    {name.path}            path             --path
    {use.path}             path=            --path
    {use.expect:{status}}  expect=404       --expect 404
    {option.nodes}         --swarm-nodes    --nodes

`{plural.count:write was|writes were}` agrees with the parameter `count`.
Text from users and servers goes into parameters, which are never interpreted.
"""

from __future__ import annotations

import difflib
from collections.abc import Callable, Iterable


class Dialect:
    """How a front end spells settings. This one uses the keywords of `load()`."""

    is_command = False
    option_prefix = "--swarm-"
    """Of the options that pytest and the commands share."""

    def name(self, setting: str) -> str:
        """Return the setting as the subject or object of a sentence."""
        return setting

    def use(self, setting: str, value: str) -> str:
        """Return what the user types to set it; `value` is a Python literal, or empty."""
        return f"{setting}={value}"


KEYWORDS = Dialect()


class Message:
    """A template and its parameters. A parameter may be another Message."""

    def __init__(self, template: str, /, **params: object) -> None:
        self.template = template
        self.params = params

    @classmethod
    def join(cls, separator: str, parts: Iterable[object]) -> Message:
        """Join messages and plain texts, as `str.join` does."""
        params = {f"part{index}": part for index, part in enumerate(parts)}
        return Message(separator.join(f"{{{key}}}" for key in params), **params)

    def render(self, dialect: Dialect = KEYWORDS) -> str:
        """Return the text as one front end shows it."""
        params = {
            key: value.render(dialect) if isinstance(value, Message) else value for key, value in self.params.items()
        }
        names = _Field(lambda setting, _: dialect.name(setting))
        plurals = _Field(lambda count, forms: forms.split("|")[0 if params[count] == 1 else 1])
        options = _Field(lambda option, _: dialect.option_prefix + option)
        fields = {"plural": plurals, "name": names, "use": _Field(dialect.use)}
        return self.template.format_map({"option": options, **params, **fields})

    def __str__(self) -> str:
        return self.render()

    def __repr__(self) -> str:
        return f"Message({self.render()!r})"


class Detail(str):
    """A message that is part of a larger step, or that most runs have. A test shows it only with -v."""


class Spelled(Message):
    """A setting whose value has one form in a test, and another on the command line."""

    def __init__(self, in_test: str, in_command: str) -> None:
        super().__init__("{text}", text=in_test)
        self._in_command = in_command

    def render(self, dialect: Dialect = KEYWORDS) -> str:
        return self._in_command if dialect.is_command else super().render(dialect)


def counted(count: int, noun: str) -> str:
    return f"{count or 'no'} {noun}{'' if count == 1 else 's'}"


def first_few(items: Iterable[object], most: int = 5) -> str:
    """Return "a, b, c", or "a, b, c and 2 more"."""
    texts = list(map(str, items))
    return ", ".join(texts[:most]) + (f" and {len(texts) - most} more" if len(texts) > most else "")


def nearest_name(word: str, known: Iterable[str], min_similarity: float = 0.7) -> str:
    """Return the known name that a misspelt word most likely means, or "" if none is similar."""
    by_lower_case = {name.lower(): name for name in known}
    matches = difflib.get_close_matches(word.lower(), by_lower_case, n=1, cutoff=min_similarity)
    return by_lower_case[matches[0]] if matches else ""


class _Field:
    """The value of `name`, `use` and `plural` in a template. `spell` gets the attribute and the format spec."""

    def __init__(self, spell: Callable[[str, str], str], setting: str = "") -> None:
        self._spell = spell
        self._setting = setting

    def __getattr__(self, setting: str) -> _Field:
        return _Field(self._spell, setting)

    def __format__(self, value: str) -> str:
        return self._spell(self._setting, value)
