"""The one HTML parser: lxml's HTML5 tokenizer, as a stream of tags. Pure.

It builds no tree, because that takes quadratic time and memory for some malformed pages.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator, Mapping

from lxml import etree

DOCTYPE = "!doctype"
_CHUNK_LENGTH = 8 * 1024
_MAX_DEPTH = 256


@dataclasses.dataclass(slots=True, eq=False)
class Tag:
    name: str  # in lowercase; `/a` for the end of an element, even if the page omits its end tag
    attributes: Mapping[str, str]
    text: str = ""  # up to the next tag


class _Collector:
    """Receives the events of lxml's parser."""

    def __init__(self) -> None:
        self.tags = [Tag("", {})]
        self.depth = 0
        self._text: list[str] = []
        self.data = self._text.append

    def start(self, name: str, attributes: Mapping[str, str]) -> None:
        self.depth += 1
        self._add(name, attributes or {})  # lxml's own empty mapping is slow

    def end(self, name: str) -> None:
        self.depth -= 1
        self._add(f"/{name}", {})

    def doctype(self, name: str | None, public: str | None, system: str | None) -> None:
        self._add(DOCTYPE, {"name": name or "", "public": public or "", "system": system or ""})

    def close(self) -> None:
        self.depth = 0
        self._add("", {})

    def _add(self, name: str, attributes: Mapping[str, str]) -> None:
        if self._text:
            self.tags[-1].text = "".join(self._text)
            self._text.clear()
        self.tags.append(Tag(name, attributes))


def tags_of(page: str, pause: Callable[[], object] = lambda: None) -> Iterator[Tag]:
    """Parse a page lazily. `pause` is called after every few kilobytes, so that the caller can let other work run."""
    collector = _Collector()
    start = 0
    parser = etree.HTMLParser(target=collector, encoding="utf-8", huge_tree=True)
    while start < len(page):
        end = found if (found := page.find("<", start + _CHUNK_LENGTH)) > 0 else len(page)
        parser.feed(page[start:end].encode(errors="replace"))
        # Each stray end tag is compared with all open elements, so a page that nests too deeply continues as a new one.
        if end == len(page) or collector.depth > _MAX_DEPTH:
            parser.close()
        yield from collector.tags[:-1]  # the text of the last may continue
        del collector.tags[:-1]
        start = end
        pause()
