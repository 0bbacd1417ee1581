"""Decides what to enter into a form. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date

from swarm_loadgen.crawl.danger import is_dangerous_text
from swarm_loadgen.crawl.elements import FormField
from swarm_loadgen.crawl.words import phrases, words

_BY_TYPE = {
    "email": "{marker}@example.com",
    "url": "https://example.com/{marker}",
    "tel": "+12025550123",
    "password": "Aa1-{marker}-Zz9",
    "date": "{today}",
    "datetime-local": "{today}T12:00",
    "month": "{today:%Y-%m}",
    "week": "{today:%G-W%V}",
    "time": "12:00",
    "color": "#336699",
    "file": "{marker}",
}
_BY_NAME = (
    (phrases("e ?mails?"), _BY_TYPE["email"]),
    (phrases("url|uri|link|website|homepage|webhook|endpoint|https?"), _BY_TYPE["url"]),
    (phrases("phone|mobile|tel"), _BY_TYPE["tel"]),
    (phrases("date|deadline|due|birthday"), _BY_TYPE["date"]),
    (phrases("time ?zone|tz"), "UTC"),
    (phrases("time"), _BY_TYPE["time"]),
    (phrases("colou?r"), _BY_TYPE["color"]),
    (phrases("cron"), "0 * * * *"),
    (phrases("json"), '{{"name": "{marker}"}}'),
    (phrases("headers"), "X-Name: {marker}"),
    (phrases("host|hostname|domain"), "{marker}.example.com"),
    (phrases("ip"), "192.0.2.1"),
    (phrases("zip|postal|postcode"), "12345"),
    (phrases("amount|price|cost|quantity|qty|count|number|port|age|weight|size|limit|timeout|period|order"), "1"),
)


def entries(fields: Sequence[FormField], marker: str, today: date, user: str, *, only_required: bool) -> dict[int, str]:
    """Return the value for each field's index. Fields that have a value keep it, so settings and names stay valid."""
    if user and any(field.value.casefold() == user.casefold() for field in fields if _names_account(field)):
        return {}  # this form edits the explorer's own account
    empty = [field for field in fields if not field.value and (field.is_required or not only_required)]
    values = {field.index: value_for(field, marker, today) for field in empty}
    return {index: value for index, value in values.items() if value}


def value_for(field: FormField, marker: str, today: date) -> str:
    """Return a plausible value, or an empty string to leave the field alone."""
    if field.type in ("select", "radio", "checkbox"):
        return _choice(field)
    if field.type in ("number", "range"):
        if _number(field.min, 0) > 1:
            return field.min
        return field.max if _number(field.max, 1) < 1 else "1"
    by_name = (value for text in (field.name, field.hints) for names, value in _BY_NAME if names.search(words(text)))
    value = (_BY_TYPE.get(field.type) or next(by_name, "{marker}")).format(marker=marker, today=today)
    return value[: field.max_length] if field.max_length > 0 else value


def _choice(field: FormField) -> str:
    is_switch = field.type == "checkbox" and len(field.options) == 1
    if (is_switch and not field.is_required) or is_dangerous_text(field.name):
        return ""
    return next((value for value, text in field.options if value and not is_dangerous_text(value, text)), "")


def _names_account(field: FormField) -> bool:
    return field.type == "email" or bool(
        phrases("user ?name|user|login|e ?mail").search(words(field.name, field.hints))
    )


def _number(text: str, default: float) -> float:
    try:
        return float(text)
    except ValueError:
        return default
