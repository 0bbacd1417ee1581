"""Packs the sample service's image: an interpreter, the few modules that the service imports, and its code.

Run it as root in the Debian system whose Python the image should contain, as the plugin does:

    python3 -I root_file_system.py server.py image.tar

The output is reproducible: entries are sorted, and have no timestamps or owners.
"""

from __future__ import annotations

import io
import os
import py_compile
import re
import subprocess
import sys
import tarfile
from pathlib import Path

LIBRARY = Path(f"/usr/lib/python{sys.version_info.major}.{sys.version_info.minor}")
INTERPRETER = Path("/usr/bin/python3")
# `--health-cmd` needs a shell, and the article's "shell" service runs `sleep`.
TOOLS = {"bin/sh": Path("/bin/dash"), "bin/sleep": Path("/bin/sleep")}

# Without `lib-dynload` as a landmark, the interpreter warns that it cannot find its installation.
EMPTY_DIRECTORIES = {"tmp": 0o1777, f"{LIBRARY}/lib-dynload".lstrip("/"): 0o755}

# These are looked up by name at run time, so importing the server does not load them.
ENCODINGS = "import encodings.ascii, encodings.latin_1\n"

SERVER_MODULE = "blocking_server"
# -ISB: isolated, without `site`, and without writing bytecode, so Python looks for nothing that the image lacks.
LAUNCHER = f"#!{INTERPRETER} -ISB\nfrom {SERVER_MODULE} import main\n\nmain()\n"

Contents = dict[str, tuple[bytes, int]]  # path in the image -> content and mode


def loaded_files(server: Path) -> list[Path]:
    """Import the server in a subprocess, and return the files of all modules that it loads."""
    program = (
        f"import importlib.util, sys\n{ENCODINGS}"
        f"specification = importlib.util.spec_from_file_location('server', {str(server)!r})\n"
        "module = importlib.util.module_from_spec(specification)\n"
        "specification.loader.exec_module(module)\n"
        "for name, module in sorted(sys.modules.items()):\n"
        "    if getattr(module, '__file__', None) and name != 'server':\n"
        "        print(module.__file__)\n"
    )
    # Frozen modules are built into the interpreter, but their files are still included as landmarks.
    command = [str(INTERPRETER), "-ISB", "-c", program]
    result = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=60)
    return sorted({Path(line) for line in result.stdout.splitlines()})


def shared_libraries(executable: Path) -> list[Path]:
    """Return the libraries that the dynamic linker loads for this file, including the linker itself."""
    command = ["ldd", str(executable)]
    result = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=60)
    linked = [Path(match) for match in re.findall(r"(/\S+) \(0x", result.stdout)]
    # `ldd` omits what glibc loads on demand for pthread_exit, which a daemon thread calls during Python's exit.
    return linked + [library.with_name("libgcc_s.so.1") for library in linked if library.name == "libc.so.6"]


def with_libraries(executables: dict[str, Path]) -> Contents:
    """Return the image entries for these executables, keyed by their path in the image, and for their libraries."""
    libraries = {
        str(library).lstrip("/"): library for source in executables.values() for library in shared_libraries(source)
    }
    return {name: (source.read_bytes(), 0o755) for name, source in (executables | libraries).items()}


def collect(server: Path) -> Contents:
    contents = {"docker-swarm-test": (LAUNCHER.encode(), 0o755)}
    executables = {str(INTERPRETER).lstrip("/"): INTERPRETER, **TOOLS}
    for source in loaded_files(server):
        if source.suffix == ".py":
            # Only bytecode is shipped. Without a source file, Python looks for it under the plain module name.
            target = source.with_suffix(".pyc")
            contents[str(target).lstrip("/")] = (compiled(source, str(source)), 0o644)
        else:
            executables[str(source).lstrip("/")] = source
    contents[f"{LIBRARY}/{SERVER_MODULE}.pyc".lstrip("/")] = (compiled(server, server.name), 0o644)
    return contents | with_libraries(executables)


def compiled(source: Path, display_name: str) -> bytes:
    """Return the bytecode of a module, without the timestamp of its source."""
    target = Path("/tmp") / f"{source.stem}.pyc"
    py_compile.compile(
        str(source),
        str(target),
        dfile=display_name,
        doraise=True,
        optimize=2,  # without docstrings
        invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH,
    )
    return target.read_bytes()


def write_archive(target: Path, contents: Contents, empty: dict[str, int]) -> None:
    """Write a sorted tar archive. `empty` maps the empty directories to their modes."""
    directories = dict(empty)
    for name in contents:
        directories |= {str(parent): 0o755 for parent in Path(name).parents if str(parent) != "."}
    with tarfile.open(target, mode="w") as archive:
        for name, mode in sorted(directories.items()):
            member = tarfile.TarInfo(name)
            member.type = tarfile.DIRTYPE
            member.mode = mode
            archive.addfile(member)
        for name, (content, mode) in sorted(contents.items()):
            member = tarfile.TarInfo(name)
            member.size = len(content)
            member.mode = mode
            archive.addfile(member, io.BytesIO(content))


if __name__ == "__main__":
    os.umask(0o022)
    write_archive(Path(sys.argv[2]), collect(Path(sys.argv[1])), EMPTY_DIRECTORIES)
