"""Removes the values from an error. A trigger may quote any row in any form, so only known words remain. Pure."""

from __future__ import annotations

import re
from collections.abc import Set

from pytest_swarm.stack.database.catalog import name_of

_WORD = re.compile(r"[\w\x80-\U0010ffff]+")
_EXCEPTION = re.compile(r"[\w.]+(?:Error|Exception|Violation):?")
_OF_SERVERS = """
a add allowed already always ambiguous an and argument array assigned at attribute be bigint boolean but by can cannot
canceling character check child clause column columns command conflict conflicting constraint contains could count
create data date datetime decimal default delete denied division do does doesn double due duplicate duplicated entry
enum error exclusion execution exist exists expression expressions failed fails field for foreign found from function
generated group has have having identity ignored in incorrect index input insert integer interrupted into invalid is
json jsonb key list long match matching materialized migration more must new no non not null numeric object of old on
operator or order out overflow parameter parent permission policy precision procedure query range record references
relation returned routine row s security smallint specification specified statement string syntax t table target text
than the there time timeout timestamp to too trigger truncated type unique unknown unrecognized configuration update
uuid value values varying view violates was where with without zero zone
"""
"""The words of the servers' usual errors."""


def words_in(text: str) -> set[str]:
    """Return the words of a text in lower case, without numbers, which are never names."""
    return {word for word in _WORD.findall(text.lower()) if not word.isdecimal()}


def masked(message: str, names: Set[str]) -> str:
    """Put one ? in place of each stretch with a word that is neither the server's nor one of the `names`."""
    known = {*names, *words_in(_OF_SERVERS)}

    def is_known(token: str) -> bool:
        return known.issuperset(_WORD.findall(token.lower())) or _EXCEPTION.fullmatch(token) is not None

    tokens = (token if is_known(token) else "?" for token in message.split())
    return name_of(re.sub(r"\?(?: \W*\?)+", "?", " ".join(tokens)))
