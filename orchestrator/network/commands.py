"""Runs the system's network commands, without a shell and with a deadline. Errors include the command's output."""

import asyncio
import errno

_DEADLINE_S = 10.0


_PACKAGES = {"nft": "nftables", "iptables": "iptables", "haproxy": "haproxy (3.0 or later)"}
"""The packages to install for missing commands, as Debian calls them."""


class CommandFailed(OSError):
    """A command ended with a status other than zero."""

    def __init__(self, command: tuple[str, ...], status: int, output: str) -> None:
        lines = output.strip().splitlines()
        super().__init__(errno.EIO, f"{' '.join(command)}: {lines[0] if lines else f'exit status {status}'}")
        self.status = status
        self.output = output


async def run(*command: str, stdin: str = "", deadline: float = _DEADLINE_S) -> str:
    """The standard output of the command. Raises `CommandFailed`, `TimeoutError`, or `OSError` if it is missing."""
    # A command without input may end before the empty input is written.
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
        async with asyncio.timeout(deadline):
            output, errors = await process.communicate(stdin.encode() or None)
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    if process.returncode:
        raise CommandFailed(command, process.returncode, errors.decode(errors="replace"))
    return output.decode(errors="replace")
