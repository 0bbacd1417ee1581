"""Decides how the nodes get each file and folder that a service bind-mounts.

Nodes already have the standard Linux paths. A path that exists on this machine is copied. A folder that exists nowhere
is assumed to be for the service's data, and is created empty.
"""

from __future__ import annotations

import dataclasses
import enum
import errno
import filecmp
import itertools
import os
import re
from collections.abc import Collection, Iterator
from pathlib import Path, PurePosixPath

from pytest_swarm.cluster.compose.translation import word_set

MAX_COPY_BYTES = 200_000_000
_MAX_SEARCHED_FOLDERS = 20_000
_NODE_TREES = word_set(
    "/boot /dev /lib/modules /proc /run /sys /usr/share/ca-certificates /usr/share/zoneinfo /usr/src "
    "/var/lib/containerd /var/lib/docker /var/log /var/run"
)
"""These folders, and everything below them, are mounted from the node."""
_NODE_FOLDERS = word_set(
    "/ /bin /etc /etc/docker /etc/pki /etc/ssl /etc/ssl/certs /home /lib /lib64 /media /mnt /opt /root /sbin /srv /tmp "
    "/usr /usr/bin /usr/lib /usr/local /usr/local/bin /usr/sbin /usr/share /var /var/cache /var/lib /var/spool /var/tmp"
)
_NODE_FILES = word_set(
    "/etc/fstab /etc/group /etc/hostname /etc/hosts /etc/localtime /etc/machine-id /etc/mtab /etc/nsswitch.conf "
    "/etc/os-release /etc/passwd /etc/resolv.conf /etc/shadow /etc/timezone"
)
_NODE_DEVICES = word_set("fd full mqueue null ptmx pts random shm stderr stdin stdout tty urandom zero")
DATA_SUFFIXES = word_set(".db .lock .log .pid .sock .sqlite .sqlite3")
_FILE_SUFFIXES = word_set(
    ".acl .bat .cer .cert .cfg .cnf .conf .config .crt .css .csv .env .hcl .htm .html .htpasswd .inc .ini .jar .jks "
    ".js .json .key .lua .p12 .passwd .pem .php .properties .pub .py .rb .rules .sh .sql .tmpl .toml .ts .txt .vcl "
    ".war .xml .yaml .yml"
)
"""Suffixes that are common for files and rare for folders."""


class Origin(enum.Enum):
    """Where a mounted path comes from."""

    NODE = "already on the nodes"
    COPY = "copied from this machine"
    EMPTY_FOLDER = "a folder created on the nodes"
    EMPTY_FILE = "a file created on the nodes"
    NO_DEVICE = "a device that nodes lack"
    MISSING = "unavailable"


@dataclasses.dataclass(frozen=True)
class Mount:
    """A bind-mounted path. `problem` explains why a MISSING one is unavailable."""

    path: Path
    origin: Origin
    problem: str = ""
    is_file: bool = False

    @property
    def is_data(self) -> bool:
        """Whether services may store their own data there."""
        is_data_folder = self.origin in (Origin.COPY, Origin.EMPTY_FOLDER) and not self.is_file
        return is_data_folder or self.origin is Origin.EMPTY_FILE


def find_mount(source: str, target: str = "", left_out: Collection[Path] = ()) -> Mount:
    """Classify a bind mount, whose copy would lack the folders `left_out`. Inspects only this machine's files."""
    path = Path(os.path.normpath(source))
    text = str(path)
    if text.startswith("/dev/") and path.parts[2] not in _NODE_DEVICES:
        return Mount(path, Origin.NO_DEVICE)
    suffixes = {PurePosixPath(path).suffix.lower() for path in (source, target)}
    looks_like_file = bool(suffixes & _FILE_SUFFIXES)
    # Traefik stores its certificates in acme.json.
    is_data_file = bool(suffixes & DATA_SUFFIXES) or any(path.endswith("/acme.json") for path in (source, target))
    if _is_of_node(path):
        return Mount(path, Origin.NODE, is_file=text in _NODE_FILES or looks_like_file or is_data_file)
    try:
        if _exists(path):
            if _is_too_large(path, left_out):
                problem = f"{path} has more than {MAX_COPY_BYTES // 1_000_000} MB, too much to copy into each node"
                return Mount(path, Origin.MISSING, problem)
            return Mount(path, Origin.COPY, is_file=not path.is_dir())
    except OSError as error:
        return Mount(path, Origin.MISSING, f"{error.filename or path} cannot be read: {error.strerror}")
    if is_data_file:
        return Mount(path, Origin.EMPTY_FILE, is_file=True)
    if looks_like_file:
        return Mount(path, Origin.MISSING, f"{path} is not on this machine")
    return Mount(path, Origin.EMPTY_FOLDER)


def _is_of_node(path: Path) -> bool:
    return str(path) in _NODE_FOLDERS | _NODE_FILES or any(map(path.is_relative_to, _NODE_TREES))


def local_folders(root: Path) -> Iterator[Path]:
    """Yield the repositories and the virtual environments inside a mounted folder, which serve this machine."""
    if _is_of_node(root):
        return
    for folder, subfolders, _ in itertools.islice(os.walk(root), _MAX_SEARCHED_FOLDERS):
        found = [name for name in subfolders if _is_local(Path(folder, name))]
        subfolders[:] = [name for name in subfolders if name not in (*found, "node_modules")]
        yield from (Path(folder, name) for name in found)


def _is_local(folder: Path) -> bool:
    return folder.name == ".git" or any(os.path.lexists(folder / name) for name in ("pyvenv.cfg", "conda-meta"))


def is_used_inside(folder: Path, inside: PurePosixPath, settings: str) -> bool:
    """Whether a container, which sees a local folder at `inside`, names it in its `settings` or has created it."""
    if str(inside) in settings or re.search(rf"(?<![\w./-])(?:\./)?{re.escape(folder.name)}/", settings):
        return True
    try:
        script = (folder / "bin" / "activate").read_text("utf-8", "replace")
    except OSError:
        return False
    return bool(re.search(rf"""VIRTUAL_ENV=['"]?{re.escape(str(inside))}\b""", script))


def differing_files(old: Path, new: Path, left_out: Collection[Path]) -> list[str]:
    """Return the files that differ between two checkouts of a folder, or that only one of them has."""

    def files_of(root: Path) -> Iterator[str]:
        for folder, subfolders, names in os.walk(root):
            subfolders[:] = [name for name in subfolders if Path(folder, name) not in left_out]
            yield from (os.path.relpath(Path(folder, name), root) for name in names)

    _, different, unmatched = filecmp.cmpfiles(old, new, {*files_of(old), *files_of(new)}, shallow=False)
    return sorted([*different, *unmatched])


def adds_nothing(new: Path, old: Path) -> bool:
    """Whether `new` is a copy of `old`, or is absent or a placeholder, as a data folder is in a fresh checkout."""
    try:
        is_empty = not _exists(new) or (new.is_dir() and set(os.listdir(new)) <= {".gitignore", ".gitkeep", ".keep"})
        return is_empty or _are_equal(new.resolve(), old.resolve())
    except (OSError, RuntimeError):  # `find_mount` reports what is unreadable
        return False


def _are_equal(first: Path, second: Path) -> bool:
    if first.is_symlink():
        return first.readlink() == second.readlink()
    if not first.is_dir():
        return filecmp.cmp(first, second, shallow=False)
    names = set(os.listdir(first))
    return names == set(os.listdir(second)) and all(_are_equal(first / name, second / name) for name in names)


def payload_problem(path: Path) -> str:
    """Return why the file of a secret or config cannot be read, or an empty string."""
    try:
        with path.open("rb"):
            return ""
    except FileNotFoundError:
        return f"{path} is not on this machine"
    except OSError as error:
        return f"{path} cannot be read: {error.strerror}"


def _exists(path: Path) -> bool:
    """Like os.path.lexists, but raises OSError if the path is inaccessible."""
    try:
        path.lstat()
    except (FileNotFoundError, NotADirectoryError):
        return False
    return True


def _is_too_large(path: Path, left_out: Collection[Path]) -> bool:
    """Whether the path is too large to copy. Raises OSError for an unreadable file now, not after the boot."""
    if not path.is_dir():
        return _size(path.resolve(strict=True)) > MAX_COPY_BYTES
    size = 0
    for folder, subfolders, names in os.walk(path, onerror=_raise):
        subfolders[:] = [name for name in subfolders if Path(folder, name) not in left_out]
        size += sum(_size(Path(folder, name)) for name in names)
        if size > MAX_COPY_BYTES:
            return True
    return False


def _raise(error: OSError) -> None:
    raise error


def _size(path: Path) -> int:
    if path.is_symlink() or not path.is_file():
        return 0
    if not os.access(path, os.R_OK):
        raise PermissionError(errno.EACCES, "Permission denied", str(path))
    return path.stat().st_size
