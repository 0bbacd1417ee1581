"""The one rule for which parts of a path or a text are words, which are ids, and which may be credentials. Pure."""

from __future__ import annotations

import functools
import re

_TOKEN = re.compile(
    r"""(?i: ^ (?=.*\d) (?=.*[a-f]) [0-9a-f-]{7,} $          # a UUID or a hash
           | \beyJ | (?<![^\W_]) (?=[a-z]*\d) [a-z\d]{16} )  # a JWT, or a long word with a digit
      | ^ (?=.*[a-z]) (?=.*[A-Z]) (?=.*\d) [\w~=-]{8,} (?:\.\w+)? $  # base64
      | ^ (?=[a-z\d]{8,}$) (?: [a-z]* \d+ [a-z]+ ){2}         # base36
      | (?: [a-z]{1,4} [A-Z]{1,4} ){5}                       # base64 without a digit
    """,
    re.VERBOSE,
)
_NAME = re.compile(r"\d[\d.:_-]*|(?=\D*\d)[\w~=-]{16,}|.*(?:@|%40).*", re.DOTALL)
"""A number, a date, a version, a long slug with a number, or an email address."""
_LONG_WORD = re.compile(r"\beyJ[\w.-]+|[\w+-]{16,}", re.ASCII)
_RUN = re.compile(r"\w(?:[\w+/=$.~-]*\w)?", re.ASCII)
"""Spans the alphabets of tokens and password hashes, so that no piece of one passes for a word."""
_LOWERCASE_WORD = re.compile(r"(?<![^\W_])[a-z]+(?![^\W_])")
_MIGRATION = re.compile(r"(?:\d{14}|0\d{3}|\d{4}_\d\d_\d\d_\d{6})(?:_[a-z]+|_\d{1,4})+")
"""Such as `20240101120000_add_total` or `0007_add_total`."""
_MIN_TOKEN_DIGITS = 4
_NUMBER = re.compile(r"\b[0-9a-f]+\b|\d+", re.IGNORECASE)
_SEPARATOR = re.compile(r"[^\w@]|_")
_LETTER = r"[^\W\d_A-Z]"
_ORDINARY_PART = re.compile(
    rf"""(?: [A-Z]?{_LETTER}{{1,20}} (?:[A-Z]{_LETTER}{{1,20}}){{0,5}} (?:ID|URL|V)? | [A-Z]{{1,14}} ) \d{{0,2}}
       | \d* | \d\dT\d\d | \d+Z  # a number, or a part of a timestamp
    """,
    re.VERBOSE,
)
_CAPITALIZED = rf"(?:[A-Z]{_LETTER}{{2,14}}|A[st]|By|I[dfns]|No|O[fnr]|To|Up)(?!{_LETTER})"
_QUOTABLE_PART = re.compile(
    rf"""(?:{_LETTER}{{2,24}})? (?:{_CAPITALIZED})* (?: [A-Z]{{1,5}} | [A-Z][a-z] )? \d{{0,3}} (?:{_CAPITALIZED})*
       | [A-Z]{{1,13}} \d{{0,2}} | [a-z\d]{{1,5}} | [A-Za-z]{{3}}
       | \d* | \d\dT\d\d | \d+Z  # a number, or a part of a timestamp
    """,
    re.VERBOSE,
)
"""A word, or words in camel case with at most one abbreviation."""
NAME_WORD = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+")
_ODDITY = re.compile(r"(?![lnrs].|.[hlrst]|(.)\1|ck|m[bp]|x[cp])(?=[^aeiouy]{2})|[jqz]|x(?![aceipt]|$)", re.IGNORECASE)
"""A pair of consonants or a letter that words rarely have, and random letters often."""
_MAX_ODDITIES = 2
_PLAIN_WORD = re.compile(r"-?[a-z]{1,14}(?:(?:_|[A-Z])[a-z]{1,14}){0,3}|\d{1,5}")


def is_ordinary(text: str) -> bool:
    """Whether a user's value has only words, identifiers such as `addressLine2`, numbers and punctuation."""
    return all(map(_ORDINARY_PART.fullmatch, _SEPARATOR.split(text)))


def is_quotable(text: str) -> bool:
    """Whether a server's text has only pronounceable words, short codes such as `utf8`, numbers and punctuation."""
    return all(map(_is_quotable_part, _SEPARATOR.split(text)))


@functools.lru_cache(maxsize=4096)
def _is_quotable_part(part: str) -> bool:
    oddities = sum(len(_ODDITY.findall(word)) for word in NAME_WORD.findall(part))
    is_word = oddities <= _MAX_ODDITIES and bool(_QUOTABLE_PART.fullmatch(part))
    return is_word or part.endswith(("Error", "Exception"))


def is_plain_word(text: str) -> bool:
    """Whether a text is a short number or one word that could name a column, such as `address` or `created_at`."""
    return bool(_PLAIN_WORD.fullmatch(text))


def is_token(segment: str) -> bool:
    """Whether a part of a path cannot be guessed, so that it may authorise something."""
    return bool(_TOKEN.search(segment)) or not all(map(is_quotable, _LONG_WORD.findall(segment)))


def is_id(segment: str) -> bool:
    return bool(_NAME.fullmatch(segment)) or is_token(segment)


@functools.lru_cache(maxsize=4096)
def path_without_ids(path: str) -> str:
    """Replace the ids in a path: `/orders/17` becomes `/orders/*`."""
    return "/".join("*" if is_id(part) else part for part in path.split("/"))


def without_ids(text: str) -> str:
    """Remove times, ids and other numbers, so that repetitions of one message compare equal."""
    return _NUMBER.sub("", text)


def only_words(text: str) -> str:
    """Replace all that is not quotable with `*`, in a text that may quote a response."""
    return _RUN.sub(lambda run: run[0] if is_quotable(run[0]) else "*", text)


def without_tokens(text: str) -> str:
    """Replace the long tokens in a log with `*`. Short ids stay, and so do tables such as `organizationmembership`."""
    return _LONG_WORD.sub(lambda word: "*" if _is_token_in_text(word[0]) else word[0], text)


def _is_token_in_text(word: str) -> bool:
    has_digits = sum(map(str.isdigit, word)) >= _MIN_TOKEN_DIGITS and not _MIGRATION.fullmatch(word)
    return word.startswith("eyJ") or has_digits or not is_quotable(_LOWERCASE_WORD.sub("", word))
