"""Validates the settings for reading writes back, and explains why it does not work. Pure."""

from __future__ import annotations

from typing import Any

from pytest_swarm.analysis.load_settings.validation import check_path, check_text
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.values import invalid, unexpected
from swarm_loadgen import write_record
from swarm_loadgen.markers import PLACEHOLDER
from swarm_loadgen.read_rules import FIELD
from swarm_loadgen.write_record import Trial

_MIN_SECONDS = 0.1
_MAX_SECONDS = 3600.0
_EXAMPLES = "a path such as /orders/{id}, /orders/{json.id} or {location}"
_PROBLEMS = {
    write_record.NO_ADDRESS: "the response to a write has no value for {path}: name a JSON field or a Location header "
    "that it has",
    write_record.READ_FAILS: "GET {path} fails ({detail}): check {name.read_back} and {name.headers}",
    write_record.CONTROL_FAILS: "GET {path} fails for a write that was never made ({detail}), so a lost write would "
    "look like an outage: let it return 404",
    write_record.ALWAYS_STORED: "GET {path} also finds a write that was never made ({detail}), so it cannot show a "
    "loss: name text that only a stored write has with {use.read_back_contains}",
    write_record.NEVER_STORED: "GET {path} did not show an acknowledged write within {timeout:g} s ({detail}): it must "
    "return the write's {{id}}, or the text of {name.read_back_contains}; for slow jobs, raise "
    "{name.read_back_timeout}",
}


def read_keywords(values: dict[str, Any]) -> None:
    """Validate the parsed keywords, after those of the request. Raises ValueError."""
    if "read_back" not in values:
        if extra := next((name for name in values if name.startswith("read_back")), None):
            raise invalid(extra, "needs {use.read_back}")
        return
    template = values["read_back"]
    if not isinstance(template, str) or not (template.startswith("/") or FIELD.match(template)):
        raise unexpected("read_back", str(template).partition("?")[0], _EXAMPLES)
    rest = FIELD.sub("/", template).replace(PLACEHOLDER, "/")
    if rest == template or "{" in rest:
        raise unexpected("read_back", template.partition("?")[0], _EXAMPLES)
    check_path(rest, name="read_back")
    if "read_back_contains" in values:
        check_text("read_back_contains", values["read_back_contains"])
    if "read_back_timeout" in values:
        _check_timeout(values["read_back_timeout"])
    _require_marker(values)


def trial_failure(trial: Trial, template: str, timeout: float) -> Message:
    # A query may contain a secret.
    path = template.partition("?")[0]
    problem = Message(_PROBLEMS[trial.problem], path=path, detail=trial.detail, timeout=timeout)
    return Message("writes cannot be read back: {problem}", problem=problem)


def _check_timeout(seconds: float) -> None:
    if not _MIN_SECONDS <= seconds <= _MAX_SECONDS:
        raise unexpected("read_back_timeout", seconds, f"{_MIN_SECONDS:g} to {_MAX_SECONDS:g} seconds")


def _require_marker(values: dict[str, Any]) -> None:
    """A write needs a marker, unless the server assigns its id and an expected text shows that it is stored."""
    sent = [values.get("path", ""), *values["headers"].values(), (values.get("body") or b"").decode(errors="replace")]
    contains = values.get("read_back_contains", PLACEHOLDER)
    if PLACEHOLDER in values["read_back"] + contains and not any(PLACEHOLDER in text for text in sent):
        problem = "needs a marker in each write: put {{id}} in {name.body} or in the path"
        has_server_ids = PLACEHOLDER not in values["read_back"] and "read_back_contains" not in values
        raise invalid("read_back", problem + (", or add {use.read_back_contains}" if has_server_ids else ""))
