"""Evaluates the expressions between `{{` and `}}`: the subset of Go's `text/template` that looks up values. Pure.

It supports text, fields, function calls, parentheses, pipes and comments, but no conditions, loops or variables.
"""

import re
from collections.abc import Callable, Iterator, Mapping

from msgspec import Struct

from orchestrator.model.errors import InvalidArgument

Value = str | Mapping[str, str]
"""A string, or a map of labels."""
Function = Callable[[tuple[Value, ...]], str]
"""A template function. It raises `InvalidArgument` for invalid arguments."""

MAX_DEPTH = 20
"""The maximum nesting depth of parentheses."""

_SHOWN_CHARACTERS = 40
"""How much of an unclosed placeholder the error message shows."""
_SPACE = " \t\r\n"
"""The whitespace that Go's `text/template` trims."""
# Each alternative is unambiguous, so matching takes linear time.
_TOKEN = re.compile(
    r"""(?P<space>[ \t\r\n]+)|(?P<quoted>"(?:[^"\\\n]|\\.)*")|`(?P<raw>[^`]*)`"""
    r"""|(?P<field>(?:\.[A-Za-z_]\w*)+)|(?P<name>[A-Za-z_]\w*)|(?P<punctuation>[()|])"""
)
_COMMENT = re.compile(r"[ \t\r\n]?/\*.*?\*/(?:(?=}})|[ \t\r\n](?=-}}))", re.DOTALL)
_ESCAPE = re.compile(r"""\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|(.))""")
_SURROGATES = range(0xD800, 0xE000)
"""Lone surrogates are not characters: a string that contains one cannot be encoded."""
_ESCAPED = dict(zip('abfnrtv\\"', '\a\b\f\n\r\t\v\\"', strict=True))


class Placeholder(Struct, frozen=True):
    """One `{{...}}`, as tokens."""

    source: str
    """The source text, without the braces and trim markers."""
    tokens: tuple[tuple[str, str], ...]
    """(kind, text) pairs, without whitespace. `quoted` and `raw` tokens both have the kind "text"."""

    def value(self, values: Mapping[str, Value], functions: Mapping[str, Function]) -> str:
        """Evaluate the placeholder. Raises `InvalidArgument` for unknown values and functions."""
        evaluator = _Evaluator(self.tokens, values, functions)
        try:
            found = evaluator.pipeline()
        except LookupError:
            found = None
        if not isinstance(found, str) or evaluator.position < len(self.tokens):
            raise _unknown(self.source)
        return found


class _Evaluator(Struct):
    """Evaluates tokens from left to right. Raises `LookupError` at an unexpected token."""

    tokens: tuple[tuple[str, str], ...]
    values: Mapping[str, Value]
    functions: Mapping[str, Function]
    position: int = 0
    depth: int = 0

    def pipeline(self) -> Value:
        """Evaluate a pipeline: each command receives the previous command's value as its last argument."""
        value = self._command(())
        while self._is_next("|"):
            self.position += 1
            value = self._command((value,))
        return value

    def _command(self, piped: tuple[Value, ...]) -> Value:
        kind, text = self.tokens[self.position]
        if kind != "name":
            if piped:
                raise LookupError(text)
            return self._operand()
        self.position += 1
        arguments: list[Value] = []
        while self.position < len(self.tokens) and not (self._is_next("|") or self._is_next(")")):
            arguments.append(self._operand())
        return self.functions[text]((*arguments, *piped))

    def _operand(self) -> Value:
        kind, text = self.tokens[self.position]
        self.position += 1
        if kind == "text":
            return text
        if kind == "field":
            return self._field(text)
        if text != "(" or self.depth == MAX_DEPTH:
            raise LookupError(text)
        self.depth += 1
        value = self.pipeline()
        self.depth -= 1
        if not self._is_next(")"):
            raise LookupError(text)
        self.position += 1
        return value

    def _field(self, name: str) -> Value:
        if name in self.values:
            return self.values[name]
        parent, _, key = name.rpartition(".")
        labels = self.values[parent]
        if isinstance(labels, str):
            raise LookupError(name)
        return labels.get(key, "")

    def _is_next(self, punctuation: str) -> bool:
        return self.tokens[self.position : self.position + 1] == (("punctuation", punctuation),)


def split_template(text: str) -> Iterator[tuple[str, Placeholder | None]]:
    """Yield (literal text, following placeholder) pairs. Raises `InvalidArgument`.

    The placeholder is None for a comment and in the last pair. `{{- ` and ` -}}` trim adjacent whitespace. The text is
    scanned in one pass, however many braces and spaces it has.
    """
    position, trims_right = 0, False
    while (opening := text.find("{{", position)) >= 0:
        literal = text[position:opening].lstrip(_SPACE) if trims_right else text[position:opening]
        start = opening + 2
        if text[start : start + 1] == "-" and text[start + 1 : start + 2] in tuple(_SPACE):
            literal, start = literal.rstrip(_SPACE), start + 1
        placeholder, end = _placeholder(text, opening, start)
        trims_right = text[end : end + 1] == "-"
        position = end + (3 if trims_right else 2)
        yield literal, placeholder
    yield text[position:].lstrip(_SPACE) if trims_right else text[position:], None


def _placeholder(text: str, opening: int, start: int) -> tuple[Placeholder | None, int]:
    """Parse the placeholder at `start`, and return it with its end position: at `}}`, or at `-}}` after a space."""
    if comment := _COMMENT.match(text, start):
        return None, comment.end()
    tokens: list[tuple[str, str]] = []
    position = start
    while not _ends_at(text, position):
        found = _TOKEN.match(text, position)
        if found is None:
            raise _syntax_error(text, opening, start, position)
        position = found.end()
        if found.lastgroup != "space":
            tokens.append(_token(found))
    if not tokens:
        raise InvalidArgument("template: missing value for command")
    return Placeholder(text[start:position].strip(_SPACE), tuple(tokens)), position


def _ends_at(text: str, position: int) -> bool:
    return text.startswith("}}", position) or (text.startswith("-}}", position) and text[position - 1] in _SPACE)


def _token(found: re.Match[str]) -> tuple[str, str]:
    kind = found.lastgroup or ""
    lexeme = found[kind]
    if kind == "quoted":
        return "text", _ESCAPE.sub(_unescaped, lexeme[1:-1])
    return ("text" if kind == "raw" else kind), lexeme


def _unescaped(found: re.Match[str]) -> str:
    digits = found[1] or found[2]
    if digits and int(digits, 16) not in _SURROGATES:
        return chr(int(digits, 16))
    if digits or found[3] not in _ESCAPED:
        raise InvalidArgument(f"template: invalid syntax in a quoted string: {found[0]}")
    return _ESCAPED[found[3]]


def _syntax_error(text: str, opening: int, start: int, position: int) -> InvalidArgument:
    closing = text.find("}}", position)
    if closing < 0:
        return InvalidArgument(f'template: unclosed placeholder in "{text[opening : opening + _SHOWN_CHARACTERS]}"')
    return _unknown(text[start:closing])


def _unknown(source: str) -> InvalidArgument:
    return InvalidArgument(f'template: unknown placeholder "{{{{{source.strip(_SPACE)}}}}}"')
