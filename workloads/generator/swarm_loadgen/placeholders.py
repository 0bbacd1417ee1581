"""Removes the credentials, queries and ids from URLs. Pure."""

from __future__ import annotations

import re

from swarm_loadgen.ids import path_without_ids

_USERINFO = re.compile(r"(?<=://)[^\s/?#]*@")
# Users also type spaces and quotes in a query.
_QUERY_TAIL = r"""
    (?: .{0,4000} &[^\s&=]+= )?  # up to the last parameter in the line
    (?:
        [^\s'">]
        | '[^'\s]*'
        | "[^"\s]*"
        | ['">] (?! ['">)\]},.;:]* (?:\s|$) )  # one that ends a word belongs to the text around the URL
    )*
"""
_QUERY = re.compile(rf"""( (?<![\w/]) / [^\s?\#"<>]* ) [?\#] {_QUERY_TAIL}""", re.VERBOSE)
_BARE_QUERY = re.compile(rf"""(?: \? | (?<!&)\# ) (?= [^\s?=&'"<>]+= ) {_QUERY_TAIL}""", re.VERBOSE)
"""A query after anything other than an absolute path, such as a relative one."""
_FRAGMENT = re.compile(r"((?:\w+:/)?/[^#]*)(?<!\s)#.*", re.DOTALL)
_MAX_LOCATION_LENGTH = 2000
_ORIGIN = re.compile(r"(?:[a-zA-Z][\w+.-]*:)?//[^/;]*")
_PATH_PARAMETER = re.compile(r";[^/]*")


def location_without_secrets(location: str) -> str:
    """Return the target of a redirect without its query, its ids and tokens, and parameters such as `;jsessionid`."""
    url = redact_url(location[:_MAX_LOCATION_LENGTH])
    origin = found[0] if (found := _ORIGIN.match(url)) else ""
    return origin + path_without_ids(_PATH_PARAMETER.sub("", url.removeprefix(origin)))


def redact_urls(text: str, *urls: str) -> str:
    """Remove credentials and queries from all URLs and bare paths in the text.

    Pass the URLs that are known to occur as `urls`: the end of an unknown URL with spaces can only be guessed.
    """
    for url in urls:
        text = text.replace(url, redact_url(url))
    return _BARE_QUERY.sub("", _QUERY.sub(r"\1", _USERINFO.sub("", text)))


def redact_url(url: str) -> str:
    """Redact a text that is a single URL, such as a request name. Everything after `?` is its query."""
    path = url.partition("?")[0]
    fragment = _FRAGMENT.fullmatch(path)
    return redact_urls(fragment[1] if fragment else path)
