"""Small parts of the verdict's sentences. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.audits.release.release import VersionNames
from pytest_swarm.verdict.claims import OldOrNew
from pytest_swarm.verdict.outcome import Measured

_LISTED = 3


@dataclasses.dataclass(frozen=True)
class Versions:
    """The images of a change. The verdict names them once, and then says "old" and "new"."""

    old: tuple[str, ...]
    new: tuple[str, ...]
    names: VersionNames | None = None

    @classmethod
    def of(cls, run: Measured) -> Versions:
        services = run.audits.release.services if run.audits.release else ()
        pairs = [
            (service.old_image, service.new_image)
            for service in services
            if service.old_image not in (None, service.new_image)
        ]
        changes = [operation for operation in run.operations if operation.images]
        first_change = min(changes, key=lambda operation: operation.started, default=None)
        if not pairs and first_change:
            pairs = [(first_change.images[0], first_change.images[-1])]
        names = run.audits.release.names if run.audits.release else None
        if not (pairs or names) and (audit := run.audits.skew):
            pairs = [(audit.old, audit.new)]
        old = tuple(dict.fromkeys(image or "" for image, _ in pairs))
        new = tuple(dict.fromkeys(image or "" for _, image in pairs))
        return cls(old, new, names)

    @property
    def old_name(self) -> str:
        """The git ref of the old version, if it has one."""
        return self.names.old if self.names else "the old version"

    def age(self, version: str) -> OldOrNew:
        """`version` is an image, or the name of a version."""
        if self.names and version in self.names.pair:
            return "old" if version == self.names.old else "new"
        if (version in self.old) == (version in self.new):
            return ""
        return "old" if version in self.old else "new"

    def shorten(self, text: str) -> str:
        """Replace the images in one of our own messages. A ref such as `main` stays: evidence may have that word."""
        if images := [
            re.escape(image) for image in (*self.old, *self.new) if self.age(image) and set(image) & set(":@ ")
        ]:
            image = rf"({'|'.join(images)})(?![\w-]|\.\w)"
            text = re.sub(rf"(?<= of ){image}", lambda found: f"the {self.age(found[0])} version", text)
            text = re.sub(rf"(?<![\w/.-]){image}", lambda found: self.age(found[0]), text)
        return self.names.apply(text) if self.names else text

    def __str__(self) -> str:
        if self.names:
            return str(self.names)
        return f"{', '.join(self.old)} -> {', '.join(self.new)}" if self.old else ""


def listed(words: Iterable[str], most: int = _LISTED) -> str:
    """Return "a, b and c", or "a, b, c and 2 more"."""
    unique: Sequence[str] = list(dict.fromkeys(words)) or [""]
    *first, last = unique if len(unique) <= most else [*unique[:most], f"{len(unique) - most} more"]
    return f"{', '.join(first)} and {last}" if first else last


def by_symptom(failures: Iterable[tuple[str, str]]) -> list[str]:
    """Return a line such as "a returns 500, as do b and c" for each symptom. A failure is a name and a symptom."""
    names: dict[str, dict[str, None]] = {}
    for name, symptom in failures:
        names.setdefault(symptom, {})[name] = None
    lines = []
    for symptom, (first, *others) in names.items():
        verb = "does" if len(others) == 1 else "do"
        lines.append(f"{first} {symptom}, as {verb} {listed(others)}" if others else f"{first} {symptom}")
    return lines


def capitalized(text: str) -> str:
    return text[:1].upper() + text[1:]


def sentence(text: str) -> str:
    return text and f"{capitalized(text)}."
