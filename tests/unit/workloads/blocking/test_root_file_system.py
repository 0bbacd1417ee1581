"""An assembled image has the libraries that its programs load only on demand."""

from __future__ import annotations

import platform
from pathlib import Path

import pytest

from workloads.blocking.root_file_system import with_libraries


@pytest.mark.integration
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc")
def test_a_thread_can_exit() -> None:
    """Without this library, pthread_exit aborts the process, which as PID 1 ends with status 139."""
    files = with_libraries({"bin/sh": Path("/bin/sh")})

    assert "libgcc_s.so.1" in (Path(name).name for name in files)
