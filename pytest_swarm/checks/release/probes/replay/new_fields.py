"""Finds the fields that a form has gained since the recording, which a browser would send with their defaults."""

from __future__ import annotations

import contextlib
import dataclasses
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple
from urllib.parse import urlencode, urljoin, urlsplit

from pytest_swarm.checks.release.probes.replay.steps import ReplayStep
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.markup import tags_of

Fields = Mapping[str, str]
_NOT_SENT = ("submit", "button", "reset", "image", "file")
_BOUNDARY = re.compile(r'boundary="?([^";]+)')
_NAME = re.compile(r'[^"\r\n]+')


class _Form(NamedTuple):
    page: ReplayStep
    fields: Fields


class Forms:
    """Maps each recorded write to the page that had its form."""

    def __init__(self, steps: Sequence[ReplayStep]) -> None:
        self._forms: dict[ReplayStep, _Form] = {}
        latest: dict[str, _Form] = {}
        for step in steps if any(step.is_write for step in steps) else ():
            if step.is_write and (form := latest.get(path_without_ids(step.request.path))):
                self._forms[step] = form
            latest |= {action: _Form(step, fields) for action, fields in _forms(step.request, step.response).items()}

    def page_of(self, write: ReplayStep) -> ReplayStep | None:
        return self._forms[write].page if write in self._forms else None

    def gained(self, write: ReplayStep, request: Request, page: Response) -> Fields:
        """Return the new fields of a write's form in the page that `request` has now returned."""
        fields = _forms(request, page).get(path_without_ids(write.request.path), {})
        return {name: value for name, value in fields.items() if value and name not in self._forms[write].fields}


def with_fields(request: Request, fields: Fields) -> Request:
    """Add fields to a form's body. Any other request stays as it is."""
    if fields and request.media_type == "application/x-www-form-urlencoded":
        return dataclasses.replace(request, body=b"&".join(filter(None, [request.body, urlencode(fields).encode()])))
    found = _BOUNDARY.search(request.header("content-type"))
    if fields and found and request.media_type == "multipart/form-data":
        head = f"--{found[1]}\r\nContent-Disposition: form-data; name="
        parts = "".join(f'{head}"{name}"\r\n\r\n{value}\r\n' for name, value in fields.items())
        return dataclasses.replace(request, body=parts.encode() + request.body)
    return request


def _forms(request: Request, page: Response) -> dict[str, dict[str, str]]:
    """Return the default values of each form's fields, by its action. Forms with one action are merged."""
    forms: dict[str, dict[str, str]] = {}
    fields: dict[str, str] = {}
    select = ""
    for tag in tags_of(page.html):
        has = tag.attributes
        name = tag.attributes.get("name", "")
        if tag.name in ("form", "/form"):
            fields = {}
            with contextlib.suppress(ValueError):
                action = urlsplit(urljoin(request.path, has.get("action") or request.path)).path
                fields = forms.setdefault(path_without_ids(action), {}) if tag.name == "form" else {}
        elif tag.name in ("select", "/select"):
            select = name if _NAME.fullmatch(name) and "multiple" not in has else ""
        elif tag.name == "option" and select and ("selected" in has or select not in fields):
            fields[select] = has.get("value", tag.text.strip())
        elif tag.name == "input" and _NAME.fullmatch(name) and has.get("type") not in _NOT_SENT:
            is_off = has.get("type") in ("checkbox", "radio") and "checked" not in has
            fields[name] = fields.get(name, "") if is_off else has.get("value", "")
    return forms
