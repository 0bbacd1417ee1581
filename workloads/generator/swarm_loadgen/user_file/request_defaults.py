"""Applies the test's timeout, headers and TLS settings to Locust's HTTP clients, and to `requests` itself."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import requests
from locust.clients import HttpSession

from swarm_loadgen import patches
from swarm_loadgen.config import Config, UserLocustfile
from swarm_loadgen.user_file.events import headers_of, keep_secrets
from swarm_loadgen.user_file.site import Site, address_of

_FAST_TIMEOUT = 60.0
"""Locust's default. Any other value is the file's own."""


def apply_request_defaults(config: Config, load: UserLocustfile, site: Site) -> None:
    prepare_request = requests.Session.prepare_request
    send = requests.Session.send
    verify = _verify_argument(config, load)
    replaced = {name.lower() for name in load.headers}

    def is_of_site(url: object) -> bool:
        address = address_of(str(url))
        return address is not None and site.published_port(address) is not None

    def headers_for(url: object, own: Mapping[str, Any] | None) -> Any:
        if not load.headers or not is_of_site(url):
            return own
        kept = {name: value for name, value in (own or {}).items() if name.lower() not in replaced}
        return {**kept, **load.headers}

    def prepare_with_headers(session: requests.Session, request: requests.Request) -> requests.PreparedRequest:
        request.headers = headers_for(request.url, request.headers)
        return prepare_request(session, request)

    def send_with_defaults(session: requests.Session, request: requests.PreparedRequest, **keywords: Any) -> Any:
        if keywords.get("timeout") is None:
            keywords["timeout"] = config.read_timeout
        if verify is not None and is_of_site(request.url):
            keywords["verify"] = verify
        if not isinstance(session, HttpSession):
            keep_secrets(headers_of(request), request.body, str(request.url))
        return send(session, request, **keywords)

    def urlopen_with_headers(urlopen: Any, agent: object, url: str, *arguments: Any, **keywords: Any) -> Any:
        keywords["headers"] = headers_for(url, keywords.get("headers"))
        # At a redirect, this client overwrites its request.
        keep_secrets({}, keywords.get("payload"), url)
        return urlopen(agent, url, *arguments, **keywords)

    requests.Session.prepare_request = prepare_with_headers  # type: ignore[method-assign, assignment]
    requests.Session.send = send_with_defaults  # type: ignore[method-assign, assignment]
    patches.FAST_HEADERS.wrap(urlopen_with_headers)
    patches.FAST_TIMEOUTS.replace(lambda seconds: config.read_timeout if seconds == _FAST_TIMEOUT else seconds)


def _verify_argument(config: Config, load: UserLocustfile) -> bool | str | None:
    """Return the argument `verify` of `requests`; None leaves it to the file."""
    if load.insecure:
        return False
    if not config.route.request.cacert:
        return None
    file = Path(config.targets_file).with_name(f"cacert-{os.getpid()}.pem")
    file.write_text(config.route.request.cacert, encoding="ascii")
    return str(file)
