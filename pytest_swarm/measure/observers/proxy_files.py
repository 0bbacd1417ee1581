"""Prints the program, version, arguments and configuration of a task's proxy as JSON. Runs with a node's Python.

The argument is the PID of the task's main process.
"""

from __future__ import annotations

import contextlib
import glob
import json
import os
import re
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

DEFAULT_FILES = {
    "nginx": (
        "/etc/nginx/nginx.conf",
        "/usr/local/nginx/conf/nginx.conf",
        "/usr/local/openresty/nginx/conf/nginx.conf",
    ),
    "caddy": ("Caddyfile",),
    "haproxy": (),
    "traefik": ("/etc/traefik/traefik.*", "traefik.*"),
    "varnishd": ("/etc/varnish/default.vcl",),
}
_INCLUDE = re.compile(
    r"""(?:^|[;{])[ \t]*(?:include|import|filename|directory)[ \t:=]+["']?([^\s"';]+)""", re.MULTILINE
)
_SECONDS = 5
_MAX_FILES = 100
_MAX_BYTES = 256 * 1024


def read_config(patterns: Sequence[str], folder: str) -> str:
    """Return these files, and those that they include. A folder stands for its files."""
    queue = [Path(folder, pattern) for pattern in patterns]
    texts: dict[Path, str] = {}
    for pattern in queue:
        with contextlib.suppress(OSError):  # an argument need not be a valid path
            for file in map(Path, sorted(glob.glob(str(pattern / "*" if pattern.is_dir() else pattern)))):
                if (
                    file not in texts
                    and len(texts) < _MAX_FILES
                    and file.is_file()
                    and file.stat().st_size < _MAX_BYTES
                ):
                    texts[file] = file.read_bytes().decode(errors="replace")
                    # nginx resolves a relative path from its main file, and the others from the including one.
                    bases = {file.parent, next(iter(texts)).parent}
                    queue += [base / name for name in _INCLUDE.findall(texts[file]) for base in bases]
    return "\n".join(texts.values())


def _words(pid: str) -> list[str]:
    """nginx overwrites its arguments with one text."""
    return Path(f"/proc/{pid}/cmdline").read_bytes().decode(errors="replace").replace("\0", " ").split() or [""]


def _program(pid: str) -> str:
    return Path(_words(pid)[0]).name.rstrip(":")


def _proxy_below(main: str) -> str:
    pids = [main]
    for pid in pids:
        with contextlib.suppress(OSError):  # the process has exited
            if _program(pid) in DEFAULT_FILES:
                return pid
            for children in Path(f"/proc/{pid}/task").glob("*/children"):
                pids += children.read_text("utf-8").split()
    return main


def _nginx_version(pid: str) -> list[int]:
    """Return the version in the program of an nginx process, or an empty list.

    An image's tag need not be the version, and `server_tokens off` hides it in the responses.
    """
    with contextlib.suppress(OSError):
        if found := re.search(rb"nginx version: \w+/(\d+)\.(\d+)\.(\d+)", Path(f"/proc/{pid}/exe").read_bytes()):
            return list(map(int, found.groups()))
    return []


def _main() -> None:
    signal.alarm(_SECONDS)
    pid = _proxy_below(sys.argv[1])
    program = _program(pid)
    words = _words(pid)
    variables = Path(f"/proc/{pid}/environ").read_bytes().decode(errors="replace").split("\0")
    folder = str(Path(f"/proc/{pid}/cwd").readlink())
    version = _nginx_version(pid) if program == "nginx" else []
    text = ""
    if program in DEFAULT_FILES:
        os.chroot(f"/proc/{pid}/root")  # symbolic links must resolve in the container
        named = [word.rpartition("=")[2] for word in words[1:] if program != Path(word).name]
        text = read_config(list(filter(None, named)), folder) or read_config(DEFAULT_FILES[program], folder)
        used = set(re.findall(r"\w+", text))
        variables = [pair for pair in variables if pair.startswith("TRAEFIK_") or pair.partition("=")[0] in used]
    config = "\n".join([*words, *variables, text])
    json.dump({"program": program, "version": version, "argv": words, "config": config}, sys.stdout)


if __name__ == "__main__":
    _main()
