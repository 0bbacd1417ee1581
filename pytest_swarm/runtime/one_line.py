"""Says an error in one line. Pure."""

from __future__ import annotations


def one_line(error: object) -> str:
    """What an error says, or its name if it says nothing; of the engine's errors, what the engine itself said.

    A text is as good as an error.
    """
    explanation = getattr(error, "explanation", None) or error
    return " ".join(str(explanation).split()) or (type(error).__name__ if isinstance(error, BaseException) else "")


_CAUSES = ("No space left on device", "connection broken by", "Failed to fetch", "E: ")
"""How pip and apt name a cause; at their end they say what came of it."""


def cause_in(output: bytes) -> str:
    """The line that says why a program has failed, among those that it printed."""
    lines = [line.strip() for line in output.decode(errors="replace").splitlines() if line.strip()]
    causes = (line for cause in _CAUSES for line in lines if cause in line)
    return next(causes, lines[-1] if lines else "no message")
