"""Says with the options of a command what is said with the keywords of `load()`. Pure."""

from __future__ import annotations

import re

_OPTIONS = {
    "headers": "--header",
    "body": "--data",
    "body_seconds": "--limit-rate",
    "connect_to": "--connect-to",
    **{
        name: f"--{name}"
        for name in (
            *("url", "scheme", "port", "path", "method", "expect", "contains", "until", "insecure", "cacert"),
            *("cookies", "assets", "rate"),
        )
    },
}
"""Keyword -> the option that commands have for it."""
_NAME = rf"(?<![-\w?&'/])({'|'.join(_OPTIONS)})"
_RULES = (
    (re.compile(r"\bheaders=\{'([^']*)': \.\.\.\}"), r"--header '\1: ...'"),
    (re.compile(r"\binsecure=True"), "--insecure"),
    (re.compile(r"requests=None lasts as long as the change"), "raise --rate"),
)
_WITH_VALUE = re.compile(rf"{_NAME}='?(?=[^\s,;)])([^\s,;)']*)'?")
_WITHOUT_VALUE = re.compile(rf"{_NAME}=")
_SUBJECT = re.compile(rf"^{_NAME}(?= (?:is|are|has|says|needs|cannot) )")
_LEFT_OUT = re.compile(r"(?<=leave out )[^:;]+")
_BARE = re.compile(rf"{_NAME}\b(?!=)")


def as_options(text: str) -> str:
    """Say it with the options of a command."""
    for words, instead in _RULES:
        text = words.sub(instead, text)
    text = _LEFT_OUT.sub(lambda found: _BARE.sub(_option, found[0]), _SUBJECT.sub(_option, text))
    text = _WITH_VALUE.sub(lambda found: f"{_option(found)} {found[2]}", text)
    return _WITHOUT_VALUE.sub(_option, text)


def _option(found: re.Match[str]) -> str:
    return _OPTIONS[found[1]]
