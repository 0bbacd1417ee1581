"""Finds the values that the client generated, such as a UUID or a new user's name, which a replay renews. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from http import HTTPStatus

from pytest_swarm.checks.release.probes.replay.bindings import UUID
from pytest_swarm.checks.release.probes.replay.fields import Field, fields_of
from pytest_swarm.checks.release.probes.replay.statuses import is_login
from pytest_swarm.checks.release.probes.replay.steps import ReplayStep
from swarm_loadgen.crawl.words import words
from swarm_loadgen.markers import MARKER
from swarm_loadgen.masking import is_secret_name

_UNIQUE_FIELD = re.compile(r"name|title|slug|e-?mail|login|label|sku|^(?:id|uuid|key|code|user|tag)$", re.IGNORECASE)
_NAME_FIELD = re.compile(r"name|title|slug|e-?mail|login|^user$", re.IGNORECASE)
_MIN_LENGTH = 3
_RANDOM = re.compile(r"(?=[a-f]*\d)[0-9a-f]{6}|\d{5}")
_REAL_ADDRESS = re.compile(r"@(?!(?:.*\.)?(?:example(?:\.\w+)?|test|invalid|local|localhost)$)")
_SIGN_UP = re.compile(r"\b(?:sign ?up|register|registrations?)\b")
_CREATION = re.compile(r"\b(?:create|add|new)\b|(?<!ing)(?<!s)s$")
_SESSION = re.compile(r"\b(?:sessions?|tokens?)\b")


def names_in(step: ReplayStep) -> Iterator[str]:
    """Yield the values that may have to be unique."""
    return (field.value for field in fields_of(step.request) if _is_text(field) and _UNIQUE_FIELD.search(field.name))


def made_up(steps: Sequence[ReplayStep]) -> dict[ReplayStep, list[Field]]:
    """Return the values that first appear in an accepted write, and that seem to name what it created."""
    found: dict[ReplayStep, list[Field]] = {}
    earlier: list[str] = []
    for step in steps:
        request = step.request
        response = step.response
        if response.status >= HTTPStatus.BAD_REQUEST:
            continue
        if request.is_write:
            creates = _creates(step)
            fields = [field for field in fields_of(request) if _may_be_made_up(field, creates=creates)]
            if new := [field for field in fields if not any(field.value in text for text in earlier)]:
                found[step] = new
        earlier += [field.value for field in fields_of(request)]
        earlier.append(f"{response.headers}{response.body.decode(errors='replace')}")
    return found


def is_reference(field: Field) -> bool:
    """Whether a field, such as `project_id`, is likely to name an existing row."""
    return field.is_in_path or not re.fullmatch(
        r"(?i)(?:client_?)?(?:uu|gu)?id|(?:user_?)?name|title|e-?mail", field.name
    )


def _is_text(field: Field) -> bool:
    value = field.value
    if field.name in ("operationName", "__typename"):
        return False
    return len(value) >= _MIN_LENGTH and not (field.is_in_path or value.isdecimal() or MARKER.search(value))


def _may_be_made_up(field: Field, *, creates: bool) -> bool:
    if UUID.fullmatch(field.value):
        return field.is_in_path or not is_secret_name(field.name)
    # Mail to a changed address could reach a stranger.
    if not _is_text(field) or _REAL_ADDRESS.search(field.value):
        return False
    if _RANDOM.search(field.value):
        return bool(_UNIQUE_FIELD.search(field.name))
    return creates and bool(_NAME_FIELD.search(field.name))


def _creates(step: ReplayStep) -> bool:
    """Whether a write creates something. An update must keep its names, which may identify the tests' account."""
    request = step.request
    operation = words(request.path, request.operation)
    if _SIGN_UP.search(operation):
        return True
    if is_login(operation.replace(" ", "-")) or _SESSION.search(operation):
        return False
    return step.response.status == HTTPStatus.CREATED or (
        request.method == "POST" and bool(_CREATION.search(operation))
    )
