"""What each request carries, and which responses count as successful. Pure."""

from __future__ import annotations

import base64
import dataclasses
from collections.abc import Mapping
from typing import Any

from swarm_loadgen.masking import Mask

SUCCESS_STATUSES = frozenset(range(200, 300))


@dataclasses.dataclass(frozen=True)
class Request:
    """What all requests of a route have in common."""

    scheme: str = "http"
    expect: frozenset[int] = SUCCESS_STATUSES
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict)
    body: bytes | None = None
    contains: str = ""
    """Text that a successful response contains."""
    until: str = ""
    """Text that a successful response ends with."""
    tls_name: str = ""
    """The server name for TLS (SNI); by default that of the Host header."""
    is_verified: bool = False
    """Whether the certificate must be valid for that name. Otherwise any is accepted, as by Kubernetes' probes: the
    load tests the service, not its certificate."""
    cacert: str = ""
    """The trusted CA certificates as PEM; by default the system's."""
    mask: Mask = dataclasses.field(default_factory=Mask)
    """Hides the request's values in text from the server. The generator derives it, so it is not serialised."""

    def to_json(self) -> dict[str, Any]:
        """Return the fields that differ from their defaults."""
        defaults = vars(Request(mask=self.mask))
        fields = {name: value for name, value in vars(self).items() if value != defaults[name]}
        if "expect" in fields:
            fields["expect"] = sorted(self.expect)
        if self.body is not None:
            fields["body"] = base64.b64encode(self.body).decode("ascii")
        return fields

    @classmethod
    def from_json(cls, fields: Mapping[str, Any]) -> Request:
        expect = frozenset(fields.get("expect", SUCCESS_STATUSES))
        body = base64.b64decode(fields["body"]) if "body" in fields else None
        return cls(**{**fields, "expect": expect, "body": body})

    def with_user_agent(self, default: str) -> Request:
        """Add a User-Agent unless the request has one. An empty one is not sent, as in curl."""
        headers = {name: value for name, value in self.headers.items() if value or name.lower() != "user-agent"}
        if "user-agent" not in map(str.lower, self.headers):
            headers["User-Agent"] = default
        return dataclasses.replace(self, headers=headers)

    @property
    def host_header(self) -> str:
        return next((value for name, value in self.headers.items() if name.lower() == "host"), "")

    @property
    def server_name(self) -> str | None:
        """The name by which a server selects its certificate."""
        host = self.host_header
        # An IPv6 address has brackets.
        return self.tls_name or host.rpartition("]")[0].lstrip("[") or host.partition(":")[0] or None
