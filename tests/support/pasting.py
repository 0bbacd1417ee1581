"""Reads a printed fix as Python would when it is pasted into a test without imports."""

from __future__ import annotations

import ast


def keywords_in(config: str) -> dict[str, object]:
    """Return the keywords of `deploy` in the text."""
    text = config.partition("# in swarm.deploy()")[2].partition("\n")[2].partition("\n")[0]
    call = ast.parse(f"deploy({text}\n)", mode="eval").body
    return {keyword.arg: ast.literal_eval(keyword.value) for keyword in call.keywords}
