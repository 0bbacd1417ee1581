"""Run by an earlier version's code: reads all that a node of this version wrote into a folder, and writes it again."""

import sys
from pathlib import Path

from orchestrator.raft import snapshots
from orchestrator.state import codec

try:
    from orchestrator.node.kept_membership import KeptMembership
except ImportError:
    from orchestrator.kept_membership import KeptMembership  # type: ignore[import-not-found, no-redef]  # its old place


def main(given: Path, returned: Path) -> None:
    returned.mkdir()
    for kind, decode, encode in (
        ("state", codec.decode_state, codec.encode_state),
        ("batch", codec.decode_batch, codec.encode_batch),
        ("message", codec.decode_message, codec.encode_message),
    ):
        for path in given.glob(f"*.{kind}"):
            (returned / path.name).write_bytes(encode(decode(path.read_bytes())))

    dump = snapshots.read_dump(given / "dump")
    snapshots.write_dump(returned / "dump", dump)
    read = snapshots.open_journal(given / "journal", given / "dump")
    written = snapshots.open_journal(returned / "journal", given / "nothing")
    for entry in read[:]:
        written.add(*entry)
    written.setCurrentTerm(read.getCurrentTerm(), read.getVotedForNodeId())
    written.sync()
    KeptMembership(returned / "swarm").save(*KeptMembership(given / "swarm").load())
    try:
        codec.decode_state(snapshots.read_dump(given / "later-dump").state)
    except Exception as error:  # noqa: BLE001 - the test looks at it
        (returned / "refusal").write_text(f"{type(error).__name__}: {error}", encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
