"""Finds the user's secrets that a service may print, and removes them from its output. Pure."""

from __future__ import annotations

import itertools
import re
import shlex
from collections.abc import Collection, Mapping
from typing import Any

from pytest_swarm.runtime.secret_values import secret_arguments, secret_values
from swarm_loadgen.masking import Mask

_MIN_WORDS = 2
_NESTED_SHELLS = 2
_OPTION = re.compile(r"-[^=]+")


def _words(argument: str) -> list[str]:
    """Split an argument that is itself a command line, as in `sh -c`. Returns no words for any other."""
    if len(argument.split()) < _MIN_WORDS:
        return []
    lexer = shlex.shlex(argument, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    lexer.commenters = ""
    try:
        return list(lexer)
    except ValueError:  # an unbalanced quote
        return [word.strip("\"';") for word in argument.split()]


def secrets_in_spec(spec: Mapping[str, Any]) -> list[str]:
    """Return the secrets in the environment, the command and the healthcheck of a service."""
    container = _container_of(spec)
    argv = [*(container.get("Command") or ()), *(container.get("Args") or ())]
    argv += (container.get("Healthcheck") or {}).get("Test") or ()
    inner = argv
    for _ in range(_NESTED_SHELLS):
        inner = [word for argument in inner for word in _words(argument)]
        argv = [*argv, "", *inner]
    pairs = [word.partition("=")[::2] for word in (*(container.get("Env") or ()), *argv)]
    pairs += [("", argument) for argument in argv]
    pairs += [(option, value) for option, value in itertools.pairwise(argv) if _OPTION.fullmatch(option)]
    return [*secret_values(pairs), *secret_arguments(argv)]


def _container_of(spec: Mapping[str, Any]) -> Mapping[str, Any]:
    return (spec.get("TaskTemplate") or {}).get("ContainerSpec") or {}


class OutputFilter:
    """Redacts the secrets in a service's specification, and the `supplied` values, from the service's output."""

    def __init__(self, spec: Mapping[str, Any], supplied: Collection[str]) -> None:
        # The verdict names the service and its image anyway.
        public = f"{spec.get('Name', '')} {_container_of(spec).get('Image', '')}"
        self._mask = Mask.of(secret for secret in (*secrets_in_spec(spec), *supplied) if secret not in public)
        self.mask_known = self._mask.clean

    def __call__(self, text: str) -> str:
        """Remove known values and anything that looks like a secret: an existing swarm's secrets are unknown."""
        return self._mask.redact(text)
