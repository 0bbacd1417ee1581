"""Finds or rewrites the parts of a Dockerfile that the legacy builder builds differently from BuildKit. Pure.

Options that the legacy builder does not know, such as `RUN --mount`, need no rule here because it rejects them.
"""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Collection, Iterator

_DIRECTIVE = re.compile(r"#\s*(syntax|escape|check)\s*=\s*(\S+)", re.IGNORECASE)
_STANDARD_FRONTEND = re.compile(r"(docker\.io/)?docker/dockerfile(-upstream)?([:@]|$)")
_QUOTED = re.compile(r"""(?<!<<)(?<!<<-)("(?:\\.|[^"\\])*"|'[^']*')""")
_HEREDOC = re.compile(r"""(?:^|\s)\d*<<-?\s*["']?[A-Za-z_]""")
_AUTOMATIC_ARGUMENT = re.compile(r"\b(?:(?:BUILD|TARGET)(?:PLATFORM|OS|OSVERSION|ARCH|VARIANT)|TARGETSTAGE)\b")
_GIT_SOURCE = re.compile(r"""(?:^|[\s"])(?:git@|git://|ssh://|https?://\S+\.git(?:[#?\s"]))""")
_ROOT = ("root", "0")
_EMPTY_STAGE = "swarm-rollout-empty"
_STAGE_NUMBER = re.compile(r"(?<=--from=)\d+(?=\s)")


def first_difference(dockerfile: str, arguments: Collection[str]) -> str:
    """Describe the first feature that needs BuildKit, or return "". `arguments` are the build arguments passed."""
    lines = dockerfile.removeprefix("\ufeff").splitlines()
    directives = dict(_directives(lines))
    if "syntax" in directives and not _STANDARD_FRONTEND.match(directives["syntax"]):
        return f"the frontend {directives['syntax']}"
    has_volume = False
    for number, keyword, rest in _instructions(lines, directives.get("escape", "\\")):
        if keyword == "FROM":
            has_volume = False
        has_volume = has_volume or keyword == "VOLUME"
        automatic = [name for name in _AUTOMATIC_ARGUMENT.findall(rest) if name not in arguments]
        if keyword in ("RUN", "COPY", "ADD") and _HEREDOC.search(_QUOTED.sub("''", rest)):
            return f"the here-document in line {number}"
        if keyword in ("ARG", "FROM") and automatic:
            return f"{automatic[0]} in line {number}"
        if keyword == "ADD" and _GIT_SOURCE.search(rest):
            return f"the Git repository in line {number}"
        # The legacy builder discards writes to a volume.
        if keyword == "RUN" and has_volume:
            return f"RUN after VOLUME in line {number}"
    return ""


def with_owned_workdirs(dockerfile: str) -> str:
    """Return a Dockerfile in which a new WORKDIR belongs to the current USER, as with BuildKit, and not to root.

    A copy of an empty folder creates the directory with that owner. It needs no shell, and keeps an existing one.
    """
    lines = dockerfile.removeprefix("\ufeff").splitlines()
    instructions = list(_instructions(lines, dict(_directives(lines)).get("escape", "\\")))
    added: dict[int, str] = {}
    user = "root"
    for number, keyword, rest in instructions:
        if keyword in ("FROM", "USER"):
            user = rest.strip() if keyword == "USER" else "root"
        elif keyword == "WORKDIR" and user.partition(":")[0] not in _ROOT:
            owner = user if ":" in user else f"{user}:0"  # there may be no group of that name
            added[number] = f"COPY --from={_EMPTY_STAGE} --chown={owner} {json.dumps(['/empty', rest.strip()])}\n"
    if not added:
        return dockerfile
    first_stage = next((number for number, keyword, _ in instructions if keyword == "FROM"), 0)
    added[first_stage] = f"FROM scratch AS {_EMPTY_STAGE}\nWORKDIR /empty\n"
    for (number, keyword, _), (end, _, _) in itertools.pairwise([*instructions, (len(lines) + 1, "", "")]):
        for index in range(number - 1, end - 1) if keyword == "COPY" else ():
            lines[index] = _STAGE_NUMBER.sub(lambda stage: str(int(stage[0]) + 1), lines[index])
    return "".join(f"{added.get(number, '')}{line}\n" for number, line in enumerate(lines, 1))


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
