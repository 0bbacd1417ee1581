"""A node accepts only datagrams that a member sealed for it."""

import itertools
import os

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from orchestrator.model.gossip import Keyring
from orchestrator.network.gossip.message_rules import MAX_UPDATES, Kind, MemberState, Message, Update
from orchestrator.network.gossip.messages import MAX_DATAGRAM_BYTES, NONCE_BYTES, InvalidDatagram, Sealer

NODE = "n" * 25
KEYS = Keyring("cluster", ("first", "second"))
MESSAGE = Message("m" * 25, 2**61, 2**40, Kind.PING, 3, 2**61, updates=(Update("x", MemberState.DEAD, 1, "y"),))


def sealed(message: Message = MESSAGE, to: str = NODE, keyring: Keyring = KEYS) -> bytes:
    return Sealer(keyring).seal(message, to, os.urandom(NONCE_BYTES))


def rejection_reason(datagram: bytes, keyring: Keyring = KEYS) -> str:
    with pytest.raises(InvalidDatagram) as caught:
        Sealer(keyring).open(datagram, NODE)
    return str(caught.value)


def test_sealed_message_round_trips_and_is_encrypted() -> None:
    datagram = sealed()
    assert Sealer(KEYS).open(datagram, NODE) == MESSAGE
    assert MESSAGE.sender.encode() not in datagram


def test_nodes_one_step_of_a_rotation_apart_understand_each_other() -> None:
    # The steps of control/gossip_keys.py: distribute a key, make it primary, and again.
    steps = [("a",), ("a", "b"), ("b", "a"), ("b", "c"), ("c", "b")]
    rings = [Keyring("cluster", secrets) for secrets in steps]
    for earlier, later in itertools.pairwise(rings):
        assert Sealer(later).open(sealed(keyring=earlier), NODE) == MESSAGE
        assert Sealer(earlier).open(sealed(keyring=later), NODE) == MESSAGE


def test_wrong_key_cluster_and_receiver_are_distinguished() -> None:
    assert rejection_reason(sealed(keyring=Keyring("cluster", ("third",)))) == "unknown key"
    assert rejection_reason(sealed(keyring=Keyring("elsewhere", KEYS.secrets))) == "cluster id mismatch"
    assert rejection_reason(sealed(to="another")) == "authentication failed"
    assert rejection_reason(sealed(), Keyring()) == "cluster id mismatch"


def test_sizes_have_limits() -> None:
    assert rejection_reason(bytes(MAX_DATAGRAM_BYTES + 1)) == "oversize"
    assert rejection_reason(b"") == "bad header"
    assert rejection_reason(b"\x02" + bytes(100)) == "bad header"
    most = tuple(Update("m" * 25, MemberState.SUSPECT, 2**32, "b" * 25) for _ in range(MAX_UPDATES))
    full = Message("m" * 25, 2**62 - 1, 2**62, Kind.PING_REQUEST, 2**32, 2**62, "t" * 25, most)
    assert len(sealed(full)) < MAX_DATAGRAM_BYTES
    assert Sealer(KEYS).open(sealed(full), NODE) == full


def test_versions_with_more_or_fewer_fields_understand_each_other(monkeypatch: pytest.MonkeyPatch) -> None:
    fields = msgspec.to_builtins(MESSAGE)
    earlier = msgspec.msgpack.encode({name: value for name, value in fields.items() if name != "in_use"})
    later = msgspec.msgpack.encode({**fields, "unknown_field": 1})
    for content in (earlier, later):
        monkeypatch.setattr("msgspec.msgpack.encode", lambda _, content=content: content)
        assert Sealer(KEYS).open(sealed(), NODE) == MESSAGE


@pytest.mark.parametrize("content", [b"", b"\xc1", msgspec.msgpack.encode({"sender": 1}), msgspec.msgpack.encode([1])])
def test_sealed_invalid_content_is_malformed(content: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("msgspec.msgpack.encode", lambda _: content)
    assert rejection_reason(sealed()) == "malformed"


@given(st.integers(0, len(sealed()) * 8 - 1))
def test_no_bit_can_be_changed(bit: int) -> None:
    datagram = bytearray(sealed())
    datagram[bit // 8] ^= 1 << bit % 8
    assert rejection_reason(bytes(datagram)) in (
        "bad header",
        "cluster id mismatch",
        "unknown key",
        "authentication failed",
    )


@given(st.binary(max_size=2000))
def test_garbage_is_refused(datagram: bytes) -> None:
    assert rejection_reason(datagram) in ("bad header", "oversize", "cluster id mismatch")
