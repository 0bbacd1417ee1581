"""The node's own resolver settings: its resolv.conf(5), read again whenever it has changed."""

import logging
from pathlib import Path

from orchestrator.model.resolver_settings import ResolverSettings, parse_resolv_conf

logger = logging.getLogger(__name__)


class NodeResolver:
    """Reads a resolv.conf that other programs write, such as a DHCP client."""

    def __init__(self, path: Path = Path("/etc/resolv.conf")) -> None:
        self._path = path
        self._mtime_ns: int | None = None
        self._settings = ResolverSettings()

    def settings(self) -> ResolverSettings:
        """The settings in the file; empty without a file."""
        try:
            changed_at = self._path.stat().st_mtime_ns
            if changed_at != self._mtime_ns:
                self._settings = parse_resolv_conf(self._path.read_text("utf-8", "replace"))
                self._mtime_ns = changed_at
        except OSError as error:
            logger.warning("the resolver settings of this node cannot be read: %s", error)
            return ResolverSettings()
        return self._settings
