"""Compares image references, which may be pinned by a digest: `shop:1@sha256:...`. Pure."""

from __future__ import annotations


def satisfies(actual: str, wanted: str) -> bool:
    """Whether `actual` is the wanted image; an engine may have appended a digest to a reference without one."""
    return wanted in (actual, actual.partition("@")[0])


def version_names(old: str, new: str) -> tuple[str, ...]:
    """Return display names for the old and the new image, or () if they cannot be told apart.

    A digest is shown only where the tags do not distinguish the versions.
    """
    old_name, _, old_digest = old.partition("@")
    new_name, _, new_digest = new.partition("@")
    if old_name != new_name:
        return tag_or_digest(old), tag_or_digest(new)
    return (old, new) if old_digest and new_digest and old_digest != new_digest else ()


def tag_or_digest(image: str) -> str:
    """Return the reference, with its digest only if it has no tag."""
    name = image.partition("@")[0]
    return name if ":" in name.rpartition("/")[2] else image
