"""Archives the state of a cluster after a test failure: each node's logs, firewall rules and view of the swarm.

The archive is written before the cluster is reset or removed, within time and size limits. It lists what could not be
collected, with the reason. It is meant to be shared, so `redaction` removes the values that may be secrets.
"""

from __future__ import annotations

import dataclasses
import io
import json
import math
import tarfile
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.scenario_names import folder_name
from pytest_swarm.report.redaction import redact
from pytest_swarm.runtime import clock

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster
    from pytest_swarm.cluster.node import Node

DEADLINE_SECONDS = 20.0
COMMAND_TIMEOUT_SECONDS = 10
MAX_FILE_BYTES = 1024 * 1024
MAX_ARCHIVES = 10  # per session; further failures usually have the same cause
DIGEST_LOG_LINES = 8

COMMANDS: Mapping[str, str] = {
    # The debug lines, which only the stand-in for IPVS needs, quote the bodies of API requests.
    "dockerd.log": "cat /var/log/dockerd.log.1 /var/log/dockerd.log 2>/dev/null | grep -av ' level=debug ' "
    f"| tail -c {MAX_FILE_BYTES}",
    "nftables.txt": "nft list ruleset",
    "addresses.txt": "ip -details address; ip route; bridge fdb show",
    "connections.txt": f"conntrack -C; conntrack -L 2>/dev/null | head -c {MAX_FILE_BYTES}",
    "sockets.txt": "ss -tunap 2>/dev/null || cat /proc/net/tcp /proc/net/udp",
    # Process arguments are omitted, because a task's may contain a password.
    "processes.txt": "ps -eo pid,ppid,stat,pcpu,rss,etime,comm",
    "disk.txt": "df -h; ls -laR /var/lib/swarm 2>/dev/null",
}
"""Maps a file in the archive to the command that produces it on each node."""

Source = Callable[[], str]


@dataclasses.dataclass(frozen=True)
class FailureArchive:
    """A written archive. `digest` summarises it: each manager's Raft status, and the end of each node's log."""

    test: str
    path: Path
    digest: str
    missing: tuple[str, ...]  # the files that could not be collected, each with the reason


def write_failure_archive(
    cluster: Cluster, test: str, directory: Path, *, deadline: float = DEADLINE_SECONDS
) -> FailureArchive:
    """Collect from all nodes concurrently for at most `deadline` seconds, and write an archive named after the test.

    Raises OSError if the archive cannot be written.
    """
    collected, missing = _collect(dict(_sources(cluster)), deadline)
    if missing:
        collected["missing.txt"] = "\n".join(missing) + "\n"
    collected = redact(collected, set(cluster.confidential))
    directory.mkdir(parents=True, exist_ok=True)
    path = directory / f"{folder_name(test)}.tar.gz"
    _write(path, collected)
    return FailureArchive(test, path, digest(collected), tuple(missing))


def _sources(cluster: Cluster) -> Iterable[tuple[str, Source]]:
    for node in cluster.nodes:
        yield f"{node.name}/node.log", partial(_read_log, node)
        for name, command in COMMANDS.items():
            yield f"{node.name}/{name}", partial(_run_command, node, command)
        yield f"{node.name}/info.json", partial(_get_from_node, node, "/info")
        yield f"{node.name}/containers.json", partial(_get_from_node, node, "/containers/json?all=1")
        if cluster.engine.name == "orchestrator":
            yield f"{node.name}/swarm.json", partial(_get_from_node, node, "/debug/swarm")
    for kind in ("nodes", "services", "tasks", "networks"):
        yield f"swarm/{kind}.json", partial(_get_from_swarm, cluster, f"/{kind}")
    since = int(cluster.booted_at)
    now = int(clock.now())
    yield "swarm/events.jsonl", partial(_get_from_swarm, cluster, f"/events?since={since}&until={now}")
    yield "swarm/timeline.json", partial(_timeline, cluster)


def _read_log(node: Node) -> str:
    return str(node.container.logs(timestamps=True, tail=20_000).decode(errors="replace"))


def _run_command(node: Node, command: str) -> str:
    _, output = node.container.exec_run(["timeout", str(COMMAND_TIMEOUT_SECONDS), "sh", "-c", command])
    return str(output.decode(errors="replace"))


def _get_from_node(node: Node, path: str) -> str:
    if node.is_down:
        raise OSError("the node's API is unreachable because of an injected fault")
    return _get(node.client.api, path)


def _get_from_swarm(cluster: Cluster, path: str) -> str:
    return _get(cluster.api, path)


def _get(api: Any, path: str) -> str:
    response = api.get(api.base_url + path, timeout=COMMAND_TIMEOUT_SECONDS)
    text = str(response.text)
    return text if response.ok else f"HTTP {response.status_code}: {text}"


def _timeline(cluster: Cluster) -> str:
    operations = [
        {
            "name": operation.name,
            "started": operation.started,
            "finished": operation.finished if math.isfinite(operation.finished) else None,
            "is_fault": operation.is_fault,
        }
        for operation in cluster.operations
    ]
    return json.dumps(operations, indent=1)


def _collect(sources: Mapping[str, Source], deadline: float) -> tuple[dict[str, str], list[str]]:
    """Read all sources concurrently. Return their texts, and a line for each source that failed or timed out."""
    collected: dict[str, str] = {}
    missing: list[str] = []
    pool = ThreadPoolExecutor(min(len(sources), 16), thread_name_prefix="failure-archive")
    futures = {name: pool.submit(source) for name, source in sources.items()}
    wait(futures.values(), timeout=deadline)
    # Sources that are still running have their own timeouts.
    pool.shutdown(wait=False, cancel_futures=True)
    for name, future in futures.items():
        if not future.done() or future.cancelled():
            missing.append(f"{name}: timed out after {deadline:g} s")
        elif (error := future.exception()) is not None:
            missing.append(f"{name}: {' '.join(str(error).split())}")
        else:
            collected[name] = future.result()
    return collected, missing


def _write(path: Path, files: Mapping[str, str]) -> None:
    with tarfile.open(path, "w:gz") as archive:
        for name, text in files.items():
            content = cut_to_size(text.encode(errors="replace"))
            entry = tarfile.TarInfo(f"{path.name.removesuffix('.tar.gz')}/{name}")
            entry.size = len(content)
            entry.mtime = int(time.time())
            archive.addfile(entry, io.BytesIO(content))


def cut_to_size(content: bytes, limit: int = MAX_FILE_BYTES) -> bytes:
    """Truncate oversized content to its end, where logs show the failure. A first line reports the truncation."""
    if len(content) <= limit:
        return content
    return f"[truncated: the first {len(content) - limit} of {len(content)} bytes]\n".encode() + content[-limit:]


def digest(files: Mapping[str, str]) -> str:
    """Summarise an archive: each manager's Raft status, then the last lines of each node's log."""
    statuses: list[str] = []
    logs: list[str] = []
    for name, text in files.items():
        node, _, kind = name.partition("/")
        if kind == "swarm.json" and (status := _raft_status(text)):
            statuses.append(f"{node}: {status}")
        elif kind == "node.log":
            logs += [f"{node}: last log lines", *(f"  {line}" for line in text.splitlines()[-DIGEST_LOG_LINES:])]
    return "\n".join(statuses + logs)


def _raft_status(text: str) -> str:
    try:
        status = json.loads(text)["consensus"]
    except (ValueError, KeyError, TypeError):
        return "cannot parse the Raft status"
    if status is None:
        return ""
    role = "leads" if status["leads"] else f"follows {status['leader'] or 'no leader'}"
    peers = ", ".join(_peer_status(peer, is_leader=status["leads"]) for peer in status["peers"])
    log = f"log {status['first_index']}-{status['last_index']}, applied {status['applied_index']}"
    return f"{role} in term {status['term']}, {log}; peers: {peers or 'none'}"


def _peer_status(peer: Mapping[str, Any], *, is_leader: bool) -> str:
    text = f"{peer['address']} {'connected' if peer['connected'] else 'not connected'}"
    if not is_leader:
        return text
    return f"{text} ({'responding' if peer['answered'] else 'not responding'}, match index {peer['match_index']})"
