"""Reduces an error, or the output of a failed program, to one line. Pure."""

from __future__ import annotations


def one_line(error: object) -> str:
    """Format an error or a string as one line: the Docker Engine's explanation, else the message, else the type."""
    explanation = getattr(error, "explanation", None) or error
    return " ".join(str(explanation).split()) or (type(error).__name__ if isinstance(error, BaseException) else "")


_CAUSES = ("No space left on device", "connection broken by", "Failed to fetch", "E: ")
"""How pip and apt mark the cause of a failure. Their last line only reports the consequence."""


def failure_line(output: bytes) -> str:
    """Return the line of a program's output that explains why it failed."""
    lines = [line.strip() for line in output.decode(errors="replace").splitlines() if line.strip()]
    causes = (line for cause in _CAUSES for line in lines if cause in line)
    return next(causes, lines[-1] if lines else "no message")
