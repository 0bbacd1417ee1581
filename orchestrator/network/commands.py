"""Runs the system's network commands, without a shell and with a timeout. Errors include the command's output."""

import asyncio
import errno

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
    # A command that reads no input may exit before the empty input is written.
    source = asyncio.subprocess.PIPE if stdin else asyncio.subprocess.DEVNULL
    try:
        process = await asyncio.create_subprocess_exec(
            *command, stdin=source, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE
        )
    except FileNotFoundError as error:
        package = _PACKAGES.get(command[0], command[0])
        raise FileNotFoundError(
            errno.ENOENT, f"the command {command[0]} is missing: install the package {package}"
        ) from error
    try:
        async with asyncio.timeout(timeout):
            output, errors = await process.communicate(stdin.encode() or None)
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    if process.returncode:
        raise CommandFailed(command, process.returncode, errors.decode(errors="replace"))
    return output.decode(errors="replace")
