"""Hooks of MkDocs. A link to a file outside the manual leads to the repository, or without its URL becomes text."""

import posixpath
import re
from typing import Any

_UPWARD_LINK = re.compile(r"\[([^\]]+)\]\((\.\./[^)]+)\)")


def on_page_markdown(markdown: str, page: Any, config: Any, **_: object) -> str:
    def rewrite(link: re.Match[str]) -> str:
        text, target = link.groups()
        path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page.file.src_uri), target))
        if path.startswith("docs/"):
            return link[0]
        return f"[{text}]({config.repo_url}/blob/main/{path})" if config.repo_url else f"{text} (`{path}`)"

    return _UPWARD_LINK.sub(rewrite, markdown)


def on_config(config: Any) -> None:
    """Use GitHub's anchors, which keep repeated hyphens, so that a link works in both places."""

    def slug(heading: str, separator: str) -> str:
        return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)

    config.mdx_configs["toc"] = {"slugify": slug, "permalink": True}
