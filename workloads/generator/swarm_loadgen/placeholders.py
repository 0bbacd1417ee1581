"""Makes texts alike, and fit to be passed on: without ids, tokens, addresses, passwords, and the queries of URLs. Pure.

It is copied to where Locust runs, so it imports nothing of ours.
"""

from __future__ import annotations

import functools
import re

_ID = re.compile(r"\d+|(?=\D*\d)[0-9a-f-]{8,}|(?=\D*\d)[\w~=-]{16,}|[^@]*@.*", re.IGNORECASE)
"""A part of a path that names one thing of many."""
_ADDRESS = re.compile(r"[^\s<>\"'@,;:/=]+@[^\s<>\"'@,;)]+")
"""Of e-mail, or of a server with a password in front of it."""
_NAMED_SECRET = re.compile(
    r"""(
        (?: pass(?:word|wd|phrase)? | pwd | secret | token | api[-_]?key | access[-_]?key | credentials? | cookie
          | authorization | session[-_]?id )
        ["']? \s* [=:] \s* (?:bearer\s+|basic\s+)?
    )
    (?: "[^"]*" | '[^']*' | [^\s"',;&)}\]]+ )""",
    re.IGNORECASE | re.VERBOSE,
)
_LONG_NUMBER = re.compile(r"\b\d[\d -]{7,}\d\b")
"""Of a phone, a card or an account; also a date."""
_JSON_TOKEN = re.compile(r"\beyJ[\w.-]+")
"""How each JSON Web Token begins."""
_LONG_WORD = re.compile(r"[\w-]{16,}")
_DIGITS_OF_TOKEN = 4
"""Names of columns and classes have fewer."""
_LOGIN = re.compile(r"(?<=://)[^\s/@?#]*@")
# People type spaces and quotes in a query, too.
_REST = r"""
    (?: .{0,4000} &[^\s&=]+= )?  # up to the last parameter in the line
    (?:
        [^\s'">]
        | '[^'\s]*'
        | "[^"\s]*"
        | ['">] (?! ['">)\]},.;:]* (?:\s|$) )  # one that ends a word belongs to the text around the URL
    )*
"""
_QUERY = re.compile(rf"""( (?<![\w/]) / [^\s?\#"<>]* ) [?\#] {_REST}""", re.VERBOSE)
_PARAMETERS = re.compile(rf"""(?: \? | (?<!&)\# ) (?= [^\s?=&'"<>]+= ) {_REST}""", re.VERBOSE)
"""A query that stands behind anything else, such as a path without its first slash."""
_FRAGMENT = re.compile(r"((?:\w+:/)?/[^#]*)(?<!\s)#.*", re.DOTALL)
_LOCATION_READ = 2000
_ORIGIN = re.compile(r"(?:[a-zA-Z][\w+.-]*:)?//[^/;]*")
_PATH_PARAMETER = re.compile(r";[^/]*")
_TOKEN_SEGMENT = re.compile(
    r"%40|\beyJ|(?<![^\W_])(?=[a-z]*\d)[a-z\d]{16}|(?-i:(?:[a-z]{1,4}[A-Z]{1,4}){5})", re.IGNORECASE
)
"""An encoded e-mail address, or a token that has dots or no digits."""


@functools.lru_cache(maxsize=4096)
def path_without_ids(path: str) -> str:
    """Return what `/orders/17` and `/orders/18` have in common: `/orders/*`."""
    return "/".join("*" if _ID.fullmatch(part) else part for part in path.split("/"))


def location_without_secrets(location: str) -> str:
    """Return the target of a redirect without its query, its ids and tokens, and parameters such as `;jsessionid`."""
    url = url_without_secrets(location[:_LOCATION_READ])
    origin = found[0] if (found := _ORIGIN.match(url)) else ""
    parts = _PATH_PARAMETER.sub("", url.removeprefix(origin)).split("/")
    return origin + "/".join("*" if _ID.fullmatch(part) or _TOKEN_SEGMENT.search(part) else part for part in parts)


def text_without_secrets(text: str) -> str:
    """Return what a page or an error says, without what it says of a person, and without tokens and passwords."""
    text = _JSON_TOKEN.sub("*", _ADDRESS.sub("*", _NAMED_SECRET.sub(r"\1*", text)))
    return _LONG_WORD.sub(_star_for_token, _LONG_NUMBER.sub("*", text))


def _star_for_token(word: re.Match[str]) -> str:
    return "*" if sum(map(str.isdigit, word[0])) >= _DIGITS_OF_TOKEN else word[0]


def without_secrets(text: str, *urls: str) -> str:
    """Return the text with its URLs cut; a path that stands by itself counts as one.

    `urls` may be in the text. Of others with spaces in them, the end can only be guessed.
    """
    for url in urls:
        text = text.replace(url, url_without_secrets(url))
    return _PARAMETERS.sub("", _QUERY.sub(r"\1", _LOGIN.sub("", text)))


def url_without_secrets(url: str) -> str:
    """Cut a text that is one URL, such as the name of a request: its query goes on to the end, whatever is in it."""
    path = url.partition("?")[0]
    fragment = _FRAGMENT.fullmatch(path)
    return without_secrets(fragment[1] if fragment else path)
