"""Reads what each request carries and which answers are good. From a file, because a command line is not private."""

from __future__ import annotations

import base64
import dataclasses
import json
import pathlib
from collections.abc import Mapping

from swarm_loadgen.config import GOOD_STATUSES
from swarm_loadgen.masking import Mask


@dataclasses.dataclass(frozen=True)
class Request:
    """What all requests of a load have in common. Without a `body`, the load makes one where the method needs it."""

    scheme: str = "http"
    expect: frozenset[int] = GOOD_STATUSES
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict)
    body: bytes | None = None
    contains: str = ""
    """What a good answer has in it."""
    until: str = ""
    """What it ends with."""
    tls_name: str = ""
    """The name that is asked for in TLS; by default that in the header Host."""
    is_verified: bool = False
    """Whether the certificate has to be good for this name. Else any is accepted, as by Kubernetes' probes: the load
    tests the service, not its certificate."""
    cacert: str = ""
    """Who may have signed it, as PEM; by default whom everybody trusts."""
    mask: Mask = dataclasses.field(default_factory=Mask)
    """Hides the user's own values in the text that a server returns."""

    @classmethod
    def read(cls, path: pathlib.Path) -> Request:
        """Read the JSON file that the plugin writes."""
        fields = json.loads(path.read_text(encoding="utf-8"))
        if "expect" in fields:
            fields["expect"] = frozenset(fields["expect"])
        if "body" in fields:
            fields["body"] = base64.b64decode(fields["body"])
        return cls(**fields)

    def with_user_agent(self, default: str) -> Request:
        """Add a User-Agent unless the user gives one. An empty one is not sent, as in curl."""
        headers = {name: value for name, value in self.headers.items() if value or name.lower() != "user-agent"}
        if "user-agent" not in map(str.lower, self.headers):
            headers["User-Agent"] = default
        return dataclasses.replace(self, headers=headers)

    @property
    def host_header(self) -> str:
        """The value of the Host header, empty without one."""
        return next((value for name, value in self.headers.items() if name.lower() == "host"), "")

    @property
    def server_name(self) -> str | None:
        """The name by which a server chooses its certificate: of the URL or of the header Host, if there is one."""
        if self.tls_name:
            return self.tls_name
        host = self.host_header
        # An IPv6 address has brackets.
        return host.rpartition("]")[0].lstrip("[") or host.partition(":")[0] or None
