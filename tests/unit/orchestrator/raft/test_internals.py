"""The private names of PySyncObj that `orchestrator/raft` relies on.

Python reports no error if an overridden method or an assigned attribute has been renamed: the library just ignores it.
So these tests read the sources. They import nothing from `orchestrator.raft`, whose import may fail with a new version.
"""

import ast
import re
from collections.abc import Iterator
from importlib.metadata import distribution
from pathlib import Path

PACKAGE = Path(__file__).parents[4] / "orchestrator" / "raft"
PYSYNCOBJ = distribution("pysyncobj")
MANGLED = re.compile(r"_([A-Z][A-Za-z]*)(__\w+)")

RELIED_ON = {
    "syncobj": ("_COMMAND_TYPE", "_RAFT_STATE", "createJournal", "monotonicTime", "random"),
    "syncobj._COMMAND_TYPE": ("MEMBERSHIP", "NO_OP"),
    "syncobj._RAFT_STATE": ("FOLLOWER",),
    "syncobj.SyncObj": (
        "__applyLogEntries(self)",
        "__doApplyCommand(self, command)",
        "__doChangeCluster(self, request, reverse=False)",
        "__forceLogCompaction",
        "__generateRaftTimeout(self)",
        "__lastResponseTime",
        "__leaderCommitIndex",
        "__newAppendEntriesTime",
        "__noopIDx",
        "__onMessageReceived(self, node, message)",
        "__onNodeDisconnected(self, node)",
        "__otherNodes",
        "__pipeNotifier",
        "__raftCommitIndex",
        "__raftElectionDeadline",
        "__raftLastApplied",
        "__raftLeader",
        "__raftLog",
        "__raftMatchIndex",
        "__raftNextIndex",
        "__serializer",
        "__setCurrentTerm(self, term, votedForNodeId)",
        "__setState(self, newState)",
        "__transferInProgress",
        "__transport",
        "__tryLogCompaction(self)",
        "_destroy(self)",
        "_getLeader(self)",
        "_isLeader(self)",
        "_onTick(self, timeToWait=0.0)",
        "_poller",
    ),
    "journal.Journal": ("_destroy(self)",),
    "pipe_notifier.PipeNotifier": ("__pipeR", "__pipeW"),
    "serializer.Serializer": ("__transmissions",),
    "tcp_connection": ("zlib",),
    "tcp_connection.TcpConnection": ("__socket",),
    "transport.Transport": ("_onNodeConnected(self, node)",),
    "transport.TCPTransport": (
        "_connToNode(self, conn)",
        "_connections",
        "_createServer(self)",
        "_lastConnectAttempt",
        "_nodeAddrToNode",
        "_nodes",
        "_onDisconnected(self, conn)",
        "_onIncomingMessageReceived(self, conn, message)",
        "_onNewIncomingConnection(self, conn)",
        "_onOutgoingConnected(self, conn)",
        "_onTick(self)",
        "_selfNode",
        "_sendSelfAddress(self, conn)",
        "_server",
        "_syncObj",
        "_unknownConnections",
    ),
}
"""By module or class: attributes, methods with their parameters, and the module globals that are read or replaced.
Names are matched without types, so a name in use is listed for every class that defines it."""


def definitions(owner: str) -> set[str]:
    """What a module or class of the installed PySyncObj defines, in the notation of `RELIED_ON`."""
    module, _, class_name = owner.partition(".")
    path = Path(str(PYSYNCOBJ.locate_file(f"pysyncobj/{module}.py")))
    body = ast.parse(path.read_text("utf-8")).body if path.exists() else []
    if not class_name:
        imports = [node for node in body if isinstance(node, ast.Import | ast.ImportFrom)]
        classes = {node.name for node in body if isinstance(node, ast.ClassDef)}
        return classes | {alias.asname or alias.name for node in imports for alias in node.names}
    found = set()
    for cls in (node for node in body if isinstance(node, ast.ClassDef) and node.name == class_name):
        for member in cls.body:
            if isinstance(member, ast.FunctionDef):
                found.add(f"{member.name}({ast.unparse(member.args)})")
            elif isinstance(member, ast.Assign):
                found.add(ast.unparse(member.targets[0]))
        stores = [node for node in ast.walk(cls) if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)]
        found |= {node.attr for node in stores if ast.unparse(node.value) == "self"}
    return found


def name_of(definition: str) -> str:
    return definition.partition("(")[0]


def private_names(path: Path) -> Iterator[str]:
    """The attributes and methods with a leading underscore that a source file uses, also through `getattr`."""
    for node in ast.walk(ast.parse(path.read_text("utf-8"))):
        match node:
            case ast.Attribute(attr=name) | ast.FunctionDef(name=name) | ast.Constant(value=str(name)):
                if name.startswith("_") and not name.endswith("__"):
                    yield name


def test_installed_version_has_every_private_name_unchanged() -> None:
    changes = []
    for owner, expected in RELIED_ON.items():
        actual = {name_of(each): each for each in definitions(owner)}
        for each in expected:
            if (now := actual.get(name_of(each))) != each:
                changes.append(f"  pysyncobj.{owner}: {each} is {f'now {now}' if now else 'gone'}")
    assert not changes, "\n".join(
        [f"PySyncObj {PYSYNCOBJ.version} changed private names: adapt orchestrator/raft, then RELIED_ON", *changes]
    )


def test_every_private_name_in_use_is_listed() -> None:
    used = {name for path in PACKAGE.glob("*.py") for name in private_names(path)}
    listed = {name_of(each) for names in RELIED_ON.values() for each in names}
    library = {name_of(each) for owner in RELIED_ON for each in definitions(owner)}
    mangled = {match[2] for match in map(MANGLED.fullmatch, used) if match}
    assert mangled | (used & library) == {name for name in listed if name.startswith("_")}


def test_only_one_module_uses_mangled_names() -> None:
    users = {path.name for path in PACKAGE.glob("*.py") if any(map(MANGLED.fullmatch, private_names(path)))}
    assert users == {"internals.py"}
