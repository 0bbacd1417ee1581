"""Finds the character encoding of a response as browsers do: by BOM, then Content-Type, then `<meta>`. Pure."""

from __future__ import annotations

import codecs
import re
from collections.abc import Mapping

import webencodings

from swarm_loadgen.markup import tags_of

_PRESCAN_BYTES = 4096
_BOMS = {codecs.BOM_UTF8: "utf-8-sig", codecs.BOM_UTF16_LE: "utf-16", codecs.BOM_UTF16_BE: "utf-16"}
_CHARSET = re.compile(r"""charset\s*=\s*["']?\s*([\w:.-]{1,40})""", re.IGNORECASE)
_XML = re.compile(r"""\A<\?xml[^>]*\sencoding\s*=\s*["']([\w:.-]{1,40})""")
_BROWSER_CODECS = {"gbk": "gb18030", "x-user-defined": "cp1252"}
"""Browsers decode pages in these encodings with another one."""
_ALLOWED_CODEC_PREFIXES = ("utf-8", "utf-16", "utf-32", "cp", "iso", "gb", "big5", "euc", "shift", "koi8", "mac")
"""A server must not be able to select Python's other codecs, such as `zlib`."""


def charset_of(content_type: str, content: bytes) -> str:
    """Return the Python codec for a decompressed body; UTF-8 by default."""
    for mark, codec in _BOMS.items():
        if content.startswith(mark):
            return codec
    if codec := _declared_codec(_CHARSET, content_type):
        return codec
    media_type = content_type.partition(";")[0].lower()
    if media_type and "html" not in media_type and "xml" not in media_type:
        return "utf-8"
    start = content[:_PRESCAN_BYTES].decode("latin-1")
    metas = (tag.attributes for tag in tags_of(start if "charset" in start.lower() else "") if tag.name == "meta")
    codec = next(filter(None, map(_codec_of_meta, metas)), "") or _declared_codec(_XML, start)
    # A declaration that was readable as ASCII cannot be in UTF-16.
    return codec if codec and not codec.startswith("utf") else "utf-8"


def _codec_of_meta(attributes: Mapping[str, str]) -> str:
    if attributes.get("http-equiv", "").lower() == "content-type" and "charset" not in attributes:
        return _declared_codec(_CHARSET, attributes.get("content", ""))
    return _declared_codec(_CHARSET, f"charset={attributes.get('charset', '')}")


def _declared_codec(pattern: re.Pattern[str], text: str) -> str:
    """Return the codec for the label that `pattern` finds: that of the Encoding Standard, or else Python's."""
    label = found[1] if (found := pattern.search(text)) else ""
    try:
        name: str = (known.codec_info if (known := webencodings.lookup(label)) else codecs.lookup(label)).name
    except LookupError:
        return ""
    name = _BROWSER_CODECS.get(name, name)
    return name if name.startswith(_ALLOWED_CODEC_PREFIXES) else ""
