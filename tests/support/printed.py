"""Helps to match a verdict, whose lines are wrapped, and whose warnings go to standard error."""

from __future__ import annotations


def unwrapped(*outputs: str) -> str:
    """Join the outputs into one line, with one space between words."""
    return " ".join(" ".join(outputs).split())
