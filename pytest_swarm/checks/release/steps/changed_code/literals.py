"""Masks the literals and the comments of source code, because any of them may be a secret. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pygments.lexers import get_lexer_by_name
from pygments.token import Token

_LANGUAGES = {".py": "python", ".rb": "ruby", ".java": "java", ".kt": "kotlin", ".go": "go", ".php": "php"}
_LANGUAGES |= dict.fromkeys((".js", ".cjs", ".mjs"), "javascript")
_CODE = (Token.Keyword, Token.Name, Token.Operator, Token.Punctuation)
_IN_ONE_LINE = r"""(["'`/])(?!(?<=/) )(?:\\.|(?!\1)[^\\\n])*\1|(?<![\w$])\d\w*"""
_OF_RUBY = (
    r"""<<[~-]?(["'`])(.+?)\2(?s:.*?)(?:^\s*\3$|\Z)""",  # a heredoc with any delimiter
    r"%[iI](?:\[[^\]]*|\([^)]*)",
    r"^__END__$(?s:.*)",
)
_OVERLOOKED = {"python": "", "ruby": "|".join([_IN_ONE_LINE, *_OF_RUBY])}
"""What Pygments sometimes takes for code, because only a parser can tell. `_IN_ONE_LINE` is the default."""
_MASKED = "\0"
_MAX_CHARACTERS = 500_000
"""Lexing more would take many seconds."""


def without_literals(lines: Sequence[str], suffix: str) -> list[str]:
    """Return a file's lines with only keywords, names and operators. A part of a file could begin inside a string."""
    text = "\n".join([*lines, ""])
    nothing = ["*" if line else "" for line in lines]
    if not (language := _LANGUAGES.get(suffix)) or len(text) > _MAX_CHARACTERS:
        return nothing
    shown: list[str] = []
    for _, kind, value in get_lexer_by_name(language).get_tokens_unprocessed(text):
        if kind is Token.Error:  # it may have taken strings for code
            return nothing
        shown += value if any(kind in code for code in _CODE) else _masked(value)
    if len(shown) != len(text):
        return nothing
    for found in re.finditer(own, text, re.MULTILINE) if (own := _OVERLOOKED.get(language, _IN_ONE_LINE)) else ():
        shown[found.start() : found.end()] = _masked(found[0])
    return re.sub(f"{_MASKED}(?:[ \t]*{_MASKED})*", "*", "".join(shown)).split("\n")[:-1]


def _masked(text: str) -> str:
    return re.sub(r"\S", _MASKED, text)
