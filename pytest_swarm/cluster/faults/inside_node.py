"""Commands that inject faults inside a node, as opposed to acting on its container."""

from __future__ import annotations

import dataclasses

from pytest_swarm.cluster.faults.network_rules import TABLE, rule_set
from pytest_swarm.cluster.node import Node

# The file that fills the swarm state disk, which node_image/entrypoint.sh mounts.
_FILLER = "filler"
# The daemon's clock offset, in libfaketime's format. The entrypoint preloads the library if this file exists.
_CLOCK_FILE = "/var/lib/swarm-clock"
_CLOCK_LIBRARY = "libfaketime"
_LIST_FAULTS = f"""
nft list tables | grep -qx 'table {TABLE}' && echo 'network rules'
[ -e "$1/{_FILLER}" ] && echo 'a full disk'
grep -qs '[1-9]' {_CLOCK_FILE} && echo 'a skewed clock'
exit 0
"""


@dataclasses.dataclass(frozen=True)
class Process:
    """A process that the node's entrypoint supervises. `pattern` holds the pgrep arguments that match it."""

    name: str
    pattern: tuple[str, ...]


# swarmd runs as a Python module, so only its command line identifies it.
SWARMD = Process("swarmd", ("-f", "^python3 -m orchestrator$"))
DOCKERD = Process("engine", ("-x", "dockerd"))


def leftover_faults(node: Node, directory: str) -> list[str]:
    """Describe the faults inside a running node. `directory` holds the node's swarm state."""
    return node.run_command(["sh", "-c", _LIST_FAULTS, "sh", directory]).splitlines()


def undo_leftover_faults(node: Node, directory: str) -> None:
    """Undo any faults that a killed session left in a running node. `directory` holds the node's swarm state."""
    node.run_command(["nft", rule_set(node.name, (), {})])
    empty_disk(node, directory)
    if node.try_command(["test", "-e", _CLOCK_FILE])[0] == 0:
        set_clock(node, 0.0)


def process_id(node: Node, process: Process) -> str:
    """Return the PID of a process inside the node, or an empty string if it is not running."""
    _, output = node.try_command(["pgrep", "--parent", "1", *process.pattern])
    return output.strip()


def fill_disk(node: Node, directory: str) -> None:
    """Fill the disk that is mounted at `directory`. Raises RuntimeError if it is not a mount point."""
    status, _ = node.try_command(["mountpoint", "--quiet", directory])
    if status != 0:
        raise RuntimeError(f"{directory} of {node.name} is not a separate disk: the machine has no loop devices")
    # Allocate the reported free space at once, then append until the disk is full.
    filling = 'fallocate -l "$(df --output=avail -B1 "$1" | tail -n 1)" "$1/$2"; cat /dev/zero >>"$1/$2"; true'
    node.run_command(["bash", "-c", f"({filling}) 2>/dev/null", "bash", directory, _FILLER])


def empty_disk(node: Node, directory: str) -> None:
    """Undo `fill_disk`."""
    node.run_command(["rm", "-f", f"{directory}/{_FILLER}"])


def clock_is_prepared(node: Node) -> bool:
    """Whether the running daemon has libfaketime loaded, so that `set_clock` affects it."""
    status, _ = node.try_command(["grep", "-q", _CLOCK_LIBRARY, f"/proc/{process_id(node, SWARMD)}/environ"])
    return status == 0


def set_clock(node: Node, seconds: float) -> None:
    """Set the daemon's clock `seconds` ahead of the machine's."""
    # Replace the file atomically: the daemon reads it whenever it reads the clock.
    script = 'echo "$2" >"$1.new" && mv "$1.new" "$1"'
    node.run_command(["bash", "-c", script, "bash", _CLOCK_FILE, f"{seconds:+f}s"])
