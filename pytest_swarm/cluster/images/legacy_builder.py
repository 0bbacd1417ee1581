"""Finds the parts of a Dockerfile that the legacy builder would build differently from BuildKit. Pure.

Options that the legacy builder does not know, such as `RUN --mount`, need no rule here because it rejects them.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

_DIRECTIVE = re.compile(r"#\s*(syntax|escape|check)\s*=\s*(\S+)", re.IGNORECASE)
_STANDARD_FRONTEND = re.compile(r"(docker\.io/)?docker/dockerfile(-upstream)?([:@]|$)")
_QUOTED = re.compile(r"""(?<!<<)(?<!<<-)("(?:\\.|[^"\\])*"|'[^']*')""")
_HEREDOC = re.compile(r"""(?:^|\s)\d*<<-?\s*["']?[A-Za-z_]""")
_AUTOMATIC_ARGUMENT = re.compile(r"\b(?:(?:BUILD|TARGET)(?:PLATFORM|OS|OSVERSION|ARCH|VARIANT)|TARGETSTAGE)\b")
_GIT_SOURCE = re.compile(r"""(?:^|[\s"])(?:git@|git://|ssh://|https?://\S+\.git(?:[#?\s"]))""")
_ROOT = ("root", "0")


def first_difference(dockerfile: str, arguments: Collection[str]) -> str:
    """Describe the first feature that needs BuildKit, or return "". `arguments` are the build arguments passed."""
    lines = dockerfile.removeprefix("\ufeff").splitlines()
    directives = dict(_directives(lines))
    if "syntax" in directives and not _STANDARD_FRONTEND.match(directives["syntax"]):
        return f"the frontend {directives['syntax']}"
    has_volume = has_user = False
    for number, keyword, rest in _instructions(lines, directives.get("escape", "\\")):
        if keyword == "FROM":
            has_volume = has_user = False
        has_volume = has_volume or keyword == "VOLUME"
        has_user = rest.partition(":")[0] not in _ROOT if keyword == "USER" else has_user
        automatic = [name for name in _AUTOMATIC_ARGUMENT.findall(rest) if name not in arguments]
        if keyword in ("RUN", "COPY", "ADD") and _HEREDOC.search(_QUOTED.sub("''", rest)):
            return f"the here-document in line {number}"
        if keyword in ("ARG", "FROM") and automatic:
            return f"{automatic[0]} in line {number}"
        if keyword == "ADD" and _GIT_SOURCE.search(rest):
            return f"the Git repository in line {number}"
        # The legacy builder discards writes to a volume, and makes root the owner of a new working directory.
        if keyword == "RUN" and has_volume:
            return f"RUN after VOLUME in line {number}"
        if keyword == "WORKDIR" and has_user:
            return f"WORKDIR after USER in line {number}"
    return ""


def _directives(lines: list[str]) -> Iterator[tuple[str, str]]:
    """Parser directives count only at the top of the file."""
    for line in lines:
        if not (found := _DIRECTIVE.match(line.strip())):
            return
        yield found[1].lower(), found[2]


def _instructions(lines: list[str], escape: str) -> Iterator[tuple[int, str, str]]:
    """Yield each instruction's first line number, keyword and arguments, with continuation lines joined."""
    first = 0
    text = ""
    for number, line in enumerate(lines, 1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        first = first or number
        text += line.rstrip().removesuffix(escape)
        if line.rstrip().endswith(escape) and number < len(lines):
            continue
        keyword, *arguments = text.split(maxsplit=1) or [""]
        yield first, keyword.upper(), "".join(arguments)
        first = 0
        text = ""
