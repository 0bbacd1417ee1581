"""Continues without credentials if a credential helper fails, so that public and local images still work."""

from __future__ import annotations

import logging
import shutil
from collections.abc import Callable
from typing import Any

from docker.credentials import CredentialsNotFound, Store, StoreError

from pytest_swarm.runtime.one_line import one_line

logger = logging.getLogger(__name__)


class _OptionalStore:
    """A helper that has no credentials if it is missing or fails."""

    def __init__(self, name: str) -> None:
        self._name = name

    def list(self) -> Any:
        return self._call(Store.list)

    def get(self, registry: str) -> Any:
        if found := self._call(Store.get, registry):
            return found
        raise CredentialsNotFound

    def _call(self, method: Callable[..., Any], *arguments: str) -> Any:
        program = f"docker-credential-{self._name}"
        try:
            if shutil.which(program):
                return method(Store(self._name), *arguments)
            reason = "it is not installed"
        except CredentialsNotFound:
            return {}
        except (StoreError, ValueError) as error:
            reason = one_line(error)
        logger.warning("continuing without the credentials of %s: %s", program, reason)
        return {}


def tolerate_failing_helpers(api: Any) -> None:
    """docker-py fails a build if the helper of any registry fails, and has no option against that."""
    api._auth_configs._get_store_instance = _OptionalStore
