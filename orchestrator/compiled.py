"""Bundles the daemon's compiled modules in one file, which cuts the CPU time of a start by a third.

Python otherwise looks for each of 700 modules in several directories, and opens a file for each. Write the file where
the code no longer changes, such as in an image:

    python3 -m orchestrator.compiled

Only the Python version that wrote the file reads it. Other modules are imported normally. That includes this one, so it
imports only what Python has already loaded at startup.
"""

import marshal
import os
import sys
from collections.abc import Mapping, Sequence
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import MAGIC_NUMBER, spec_from_file_location
from types import CodeType, ModuleType

FILE = os.path.join(os.path.dirname(__file__), "compiled.modules")
_HEADER_BYTES = len(MAGIC_NUMBER) + 4
"""The header: Python's magic number and the length of the index. The index and the code follow it."""

Index = dict[str, tuple[str, int, int]]
"""By module name: the source path, and the start and end offsets of its code after the index."""


class CompiledModules:
    """A `sys.meta_path` finder for the bundled modules."""

    def __init__(self, file: int, start: int, index: Index) -> None:
        self._file = file
        self._start = start
        self._index = index

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name not in self._index:
            return None
        source, begin, end = self._index[name]
        code = os.pread(self._file, end - begin, self._start + begin)
        return spec_from_file_location(name, source, loader=_Loader(name, source, code))


class _Loader(SourceFileLoader):
    def __init__(self, name: str, source: str, code: bytes) -> None:
        super().__init__(name, source)
        self._code = code

    def get_code(self, fullname: str) -> CodeType | None:
        # The module keeps its loader forever, so release the bytes. Later calls compile the source.
        marshalled, self._code = self._code, b""
        if not marshalled:
            return super().get_code(fullname)
        code: CodeType = marshal.loads(marshalled)
        return code


def use_compiled(path: str | os.PathLike[str] = FILE) -> None:
    """Import from the file from now on, if there is one for this Python."""
    try:
        file = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return
    try:
        header = os.pread(file, _HEADER_BYTES, 0)
        if header.startswith(MAGIC_NUMBER):
            length = int.from_bytes(header[len(MAGIC_NUMBER) :])
            index = marshal.loads(os.pread(file, length, _HEADER_BYTES))
            # The file stays open: a node that becomes a manager loads more.
            sys.meta_path.insert(0, CompiledModules(file, _HEADER_BYTES + length, index))
            return
    except (OSError, EOFError, TypeError, ValueError):  # the file is corrupt
        pass
    os.close(file)


def write_compiled(imported: Mapping[str, ModuleType], path: str | os.PathLike[str] = FILE) -> None:
    """Write the bundle of these modules, keyed by name."""
    index: Index = {}
    code = bytearray()
    for name, module in sorted(imported.items()):
        loader = getattr(getattr(module, "__spec__", None), "loader", None)
        # The loader's name differs if the module is an alias or `__main__`.
        if type(loader) is SourceFileLoader and loader.name == name:
            begin = len(code)
            code += marshal.dumps(loader.get_code(name))
            index[name] = str(loader.path), begin, len(code)
    marshalled = marshal.dumps(index)
    with open(path, "wb") as file:
        file.write(MAGIC_NUMBER + len(marshalled).to_bytes(4) + marshalled + code)


if __name__ == "__main__":
    import uvloop  # noqa: F401

    import orchestrator.command_line
    import orchestrator.daemon
    import orchestrator.manager.manager
    import orchestrator.raft.node  # noqa: F401

    write_compiled(sys.modules)
