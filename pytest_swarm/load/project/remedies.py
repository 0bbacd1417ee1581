"""Explains why a Locust file misses a module, a file or a variable, and how to provide it. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Collection, Mapping

_IMPORT_ERROR = re.compile(r"\b(?:ImportError|ModuleNotFoundError)\b(.*)", re.DOTALL)
_MISSING_MODULE = re.compile(r"No module named '((\w+)[\w.]*)'")
_MISSING_FILE = re.compile(r"No such file or directory: '([^']+)'")
_MISSING_KEY = re.compile(r"KeyError: '(\w+)'")


@dataclasses.dataclass(frozen=True)
class Gaps:
    """What pytest's environment has, and the load's may lack. A local process lacks nothing."""

    problems: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """Why a top-level module could not be provided, with the remedy."""
    modules: Collection[str] = ()
    standard_modules: Collection[str] = ()
    variables: Collection[str] = ()


def remedy_for(error: str, gaps: Gaps) -> str:
    """Return the cause and the remedy for an error that reads `Type: message`, or "" if there is none."""
    if failed := _IMPORT_ERROR.search(error):
        return _import_remedy(failed[1], gaps)
    if (key := _MISSING_KEY.search(error)) and key[1] in gaps.variables:
        return f"the load's container did not inherit the variable {key[1]}: set it in the load's env"
    return ""


def missing_file(error: str) -> str:
    found = _MISSING_FILE.search(error)
    return found[1] if found else ""


def _import_remedy(message: str, gaps: Gaps) -> str:
    for word in re.findall(r"\w+", message):
        if word in gaps.problems:
            return gaps.problems[word]
    missing = _MISSING_MODULE.search(message)
    if missing is None:
        # A package may replace the error of its extension with one that names no module.
        return next((f"possibly because {problem}" for problem in gaps.problems.values()), "")
    name, top_level = missing.groups()
    if top_level in gaps.standard_modules:
        return f"the Python of the load's container has no {name}: install a backport beside pytest, or replace it"
    if top_level in gaps.modules:
        return f"if plain Locust finds it, add `import {name}` to the locustfile, so that the load's container gets it"
    return "install its package beside pytest, or add its folder to PYTHONPATH"
