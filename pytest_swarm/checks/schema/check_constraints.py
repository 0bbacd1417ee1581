"""Decides whether a new check constraint accepts every row that an old one accepted. Pure."""

from __future__ import annotations

import re

_STRING = r"'(?:[^']|'')*'"
_NUMBER = r"-?\d+(?:\.\d+)?"
_VALUE = rf"{_STRING}|{_NUMBER}"
# PostgreSQL's casts between string types, and MySQL's prefixes of strings. Strings match so that they are kept.
_NOISE = re.compile(rf"({_STRING})|::(?:text|character varying|bpchar)(?:\[\])?|\b_[a-z0-9]+(?=')")
_NEEDLESS_PARENTHESES = re.compile(rf"({_STRING})|(?<!\w)\(([\w`\"]+|{_STRING}|ARRAY\[[^\[\]]*\])\)")
_OPERAND = r"\(*(?P<operand>[\w`\"]+|\w+\([\w`\"]+\))"
_LIST = re.compile(
    rf"CHECK {_OPERAND} (?:in |= ANY |= )\(?(?:ARRAY\[)?(?P<values>(?:{_VALUE})(?:, ?(?:{_VALUE}))*)\]?\)*",
    re.IGNORECASE,
)
_BOUND = re.compile(rf"CHECK {_OPERAND} (?P<side>[<>])(?P<inclusive>=?) (?P<limit>{_NUMBER})\)*", re.IGNORECASE)


def is_implied(new: str, old: str) -> bool:
    """Whether `new` is the same condition as `old`, a longer list of values, or a looser bound."""
    new = _plain(new)
    old = _plain(old)
    if (after := _LIST.fullmatch(new)) and (before := _LIST.fullmatch(old)):
        is_longer = set(re.findall(_VALUE, before["values"])) <= set(re.findall(_VALUE, after["values"]))
        return before["operand"] == after["operand"] and is_longer
    if (after := _BOUND.fullmatch(new)) and (before := _BOUND.fullmatch(old)):
        is_comparable = before.group("operand", "side") == after.group("operand", "side")
        return is_comparable and _reach(before) <= _reach(after)
    return new == old


def _plain(definition: str) -> str:
    text = _NOISE.sub(lambda found: found[1] or "", definition.replace("\\'", "'"))
    for _ in range(2):
        text = _NEEDLESS_PARENTHESES.sub(lambda found: found[1] or found[2], text)
    return text


def _reach(bound: re.Match[str]) -> tuple[float, bool]:
    return float(bound["limit"]) * (1 if bound["side"] == "<" else -1), bool(bound["inclusive"])
