"""Finds the character encoding of a response as browsers do: by BOM, then Content-Type, then `<meta>`. Pure."""

from __future__ import annotations

import codecs
import re

_PRESCAN_BYTES = 4096
_BOMS = {codecs.BOM_UTF8: "utf-8-sig", codecs.BOM_UTF16_LE: "utf-16", codecs.BOM_UTF16_BE: "utf-16"}
_CHARSET = re.compile(r"""charset\s*=\s*["']?\s*([\w:.-]{1,40})""", re.IGNORECASE)
_META = re.compile(r"<!--.*?(?:-->|\Z)|<meta[\s/]([^>]*)", re.IGNORECASE | re.DOTALL)
_DECLARES_CHARSET = re.compile(
    r"""http-equiv\s*=\s*["']?content-type|^[\s/]*charset|["'\s]\s*charset\s*=""", re.IGNORECASE
)
_XML = re.compile(r"""<\?xml[^>]*\sencoding\s*=\s*["']([\w:.-]{1,40})""")
_ALIASES = {
    "utf-8": "unicode-1-1-utf-8 unicode11utf8 unicode20utf8 x-unicode20utf8",
    "utf-16-le": "csunicode iso-10646-ucs-2 ucs-2 unicode unicodefeff",
    "utf-16-be": "unicodefffe",
    "gb18030": "csgb2312 gb_2312 gb_2312-80 x-gbk",
    "big5hkscs": "cn-big5 x-x-big5",
    "cp932": "windows-31j x-sjis",
    "euc_jp": "cseucpkdfmtjapanese x-euc-jp",
    "cp949": "cseuckr csksc56011987 iso-ir-149 ks_c_5601-1989 ksc_5601 windows-949",
    "cp874": "dos-874 windows-874",
    "cp1252": "x-user-defined",
    "iso8859-6": "csiso88596e csiso88596i iso-8859-6-e iso-8859-6-i",
    "iso8859-7": "sun_eu_greek",
    "iso8859-8": "csiso88598e csiso88598i iso-8859-8-e iso-8859-8-i logical visual",
    "iso8859-15": "csisolatin9",
    "koi8-r": "koi koi8",
    "koi8-u": "koi8-ru",
    "mac-roman": "csmacintosh mac x-mac-roman",
    "mac-cyrillic": "x-mac-cyrillic x-mac-ukrainian",
}
"""Maps a Python codec to its labels in the WHATWG Encoding Standard that Python does not know."""
_LABELS = {label: codec for codec, labels in _ALIASES.items() for label in labels.split()}
_SUPERSETS = {
    **dict.fromkeys(("ascii", "iso8859-1"), "cp1252"),
    **dict.fromkeys(("tis-620", "iso8859-11"), "cp874"),
    **dict.fromkeys(("gb2312", "gbk"), "gb18030"),
    "iso8859-9": "cp1254",
    "big5": "big5hkscs",
    "shift_jis": "cp932",
    "euc_kr": "cp949",
    "utf-16": "utf-16-le",
}
"""Browsers decode these with a larger character set."""
_ALLOWED_CODEC_PREFIXES = ("utf-8", "utf-16", "utf-32", "cp", "iso", "gb", "big5", "euc", "shift", "koi8", "mac")
"""A server must not be able to select Python's other codecs, such as `zlib`."""


def charset_of(content_type: str, content: bytes) -> str:
    """Return the Python codec for a decompressed body; UTF-8 by default."""
    for mark, codec in _BOMS.items():
        if content.startswith(mark):
            return codec
    if codec := _codec(_CHARSET.search(content_type)):
        return codec
    media_type = content_type.partition(";")[0].lower()
    if media_type and "html" not in media_type and "xml" not in media_type:
        return "utf-8"
    start = content[:_PRESCAN_BYTES].decode("latin-1")
    metas = (_CHARSET.search(each) for each in _META.findall(start) if _DECLARES_CHARSET.search(each))
    codec = next(filter(None, map(_codec, metas)), "") or _codec(_XML.match(start))
    # A declaration that was readable as ASCII cannot be in UTF-16.
    return codec if codec and not codec.startswith("utf") else "utf-8"


def _codec(declaration: re.Match[str] | None) -> str:
    if declaration is None:
        return ""
    label = declaration[1].lower()
    normalized = re.sub("^iso8859(?=[0-9])", "iso8859-", label.removeprefix("x-"))
    try:
        name = _LABELS.get(label) or codecs.lookup(normalized).name
    except LookupError:
        return ""
    name = _SUPERSETS.get(name, name)
    return name if name.startswith(_ALLOWED_CODEC_PREFIXES) else ""
