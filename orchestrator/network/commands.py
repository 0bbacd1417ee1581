"""Runs the system's network commands, without a shell and with a timeout. Errors include the command's output."""

import asyncio
import errno
import subprocess

_TIMEOUT_S = 10.0

_PACKAGES = {"nft": "nftables", "iptables": "iptables", "haproxy": "haproxy (3.0 or later)"}
"""The Debian package that provides each command."""


class CommandFailed(OSError):
    """A command exited with a non-zero status."""

    def __init__(self, command: tuple[str, ...], status: int, output: str) -> None:
        lines = output.strip().splitlines()
        super().__init__(errno.EIO, f"{' '.join(command)}: {lines[0] if lines else f'exit status {status}'}")
        self.status = status
        self.output = output


async def run(*command: str, stdin: str = "", timeout: float = _TIMEOUT_S) -> str:
    """Return the command's standard output. Raises `CommandFailed`, `TimeoutError`, or `OSError` if it is missing."""
    process = _start(command)
    communication = asyncio.get_running_loop().run_in_executor(None, _communicate, process, stdin, timeout)
    try:
        # The thread reaps the process, so a cancellation must not remove it from the executor's queue.
        output, errors = await asyncio.shield(communication)
    finally:
        process.kill()  # has an effect only if the caller was cancelled
    if process.returncode:
        raise CommandFailed(command, process.returncode, errors.decode(errors="replace"))
    return output.decode(errors="replace")


def _start(command: tuple[str, ...]) -> subprocess.Popen[bytes]:
    try:
        # `Popen` uses vfork(2). uvloop's subprocesses use fork(2), which copies the page tables of `swarmd`.
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    except FileNotFoundError as error:
        package = _PACKAGES.get(command[0], command[0])
        raise FileNotFoundError(
            errno.ENOENT, f"the command {command[0]} is missing: install the package {package}"
        ) from error


def _communicate(process: subprocess.Popen[bytes], stdin: str, timeout: float) -> tuple[bytes, bytes]:
    with process:
        try:
            return process.communicate(stdin.encode(), timeout)
        except subprocess.TimeoutExpired:
            process.kill()
            raise TimeoutError from None
