"""The options in pytest: each has a command line, an environment and an ini form, in this order of precedence."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import pytest

from pytest_swarm.options import DECLARATIONS, Options, boolean, build_options, docker_major

_GROUPS = {
    "swarm clusters and rolling updates": "nodes engine report-dir loss-budget keep",
    "swarm: the local cluster": "managers docker-version docker-from allow-host-port reuse skip-without-docker",
    "swarm: the checks": "repeat fail-unproven no-shutdown-check limit-factor",
    "swarm: baselines": "save compare compare-fail storage",
    "swarm: searches": "histories seed shrink-time search-fail-on search-time",
    "swarm: an existing swarm": "context host target allow-faults with-registry-auth",
}
"""The options under each title of `--help`. Most runs need only the first."""


def register(parser: pytest.Parser) -> None:
    """Declare each option and its ini key; the help names its environment variable."""
    groups: dict[str, pytest.OptionGroup] = {}
    for title, names in _GROUPS.items():
        groups |= dict.fromkeys(names.split(), parser.getgroup(title if groups else "swarm", title))
    # `swarm_nodes = 2` is a number in TOML, and "2" is accepted as well.
    ini_types: dict[Callable[[str], Any], Any] = {docker_major: int | str, boolean: "bool"}
    ini_types |= {option.parse: int | str for option in DECLARATIONS if option.metavar in ("N", "DURATION")}
    for option in DECLARATIONS:
        text = option.help + (f" (default: {option.default_text})" if option.default_text else "")
        # argparse formats its help; the ini help is printed as it is.
        escaped = f"{text} [environment {option.variable}, ini {option.key}]".replace("%", "%%")
        value: dict[str, Any] = {"metavar": option.metavar} if option.metavar else {"action": "store_const", "const": 1}
        groups[option.name].addoption(option.flag, dest=option.key, default=None, help=escaped, **value)
        try:
            parser.addini(option.key, text, type=ini_types.get(option.parse), default=None)
        except (AssertionError, TypeError, ValueError):  # pytest before 9.2 has no union types
            parser.addini(option.key, text, default=None)


def resolve(command_line: Callable[[str], Any], environment: Mapping[str, str], ini: Callable[[str], Any]) -> Options:
    """Return the options. Raises pytest.UsageError, which names the source of a bad value."""
    values: dict[str, Any] = {}
    origins: dict[str, str] = {}
    for option in DECLARATIONS:
        sources = (
            (command_line(option.key), option.flag),
            (environment.get(option.variable), f"{option.variable} (environment)"),
            (ini(option.key), f"{option.key} (ini file)"),
        )
        if given := next(((str(value), origin) for value, origin in sources if value not in (None, "")), None):
            text, origins[option.field] = given
            try:
                values[option.field] = option.parse(text)
            except ValueError as error:
                raise pytest.UsageError(f"{origins[option.field]} is {text!r}: {error}") from None
    try:
        return build_options(values, origins, "--swarm-")
    except ValueError as error:
        raise pytest.UsageError(str(error)) from None
