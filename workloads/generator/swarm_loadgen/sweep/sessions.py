"""Lets a sweep's user go on with the session of one of the load's users, if the file has no account left for it.

Logging in with that user's account instead might end its session.
"""

from __future__ import annotations

import copy
from typing import Any

from locust.clients import HttpSession
from locust.contrib.fasthttp import FastHttpSession

_OF_LOCUST = ("environment", "client", "_state", "_greenlet", "_group", "_taskset_instance")


def share_session(lender: Any, user: Any) -> bool:
    """Return whether that is possible. The cookies stay shared, because the application may renew them."""
    client = getattr(user, "client", None)
    if not isinstance(client, HttpSession | FastHttpSession):
        return False
    own = {id(lender): user, id(lender.client): client, id(lender.environment): user.environment}
    try:
        attributes = copy.deepcopy({name: value for name, value in vars(lender).items() if name not in _OF_LOCUST}, own)
    except TypeError:  # it holds a connection or a lock
        return False
    vars(user).update(attributes)
    if isinstance(client, HttpSession):
        client.cookies = lender.client.cookies
        client.headers = lender.client.headers
        client.auth = lender.client.auth
    else:
        client.cookiejar = client.client.cookiejar = lender.client.cookiejar
        client.client.default_headers = lender.client.client.default_headers
        client.auth_header = lender.client.auth_header
    return True
