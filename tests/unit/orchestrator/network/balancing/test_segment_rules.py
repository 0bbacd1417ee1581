"""A changed packet is valid TCP."""

import random
import struct

import pytest

from orchestrator.network.balancing.segment_rules import parse_segment, with_data


def ones_complement_sum(data):
    total = sum(word for (word,) in struct.iter_unpack(">H", data + bytes(len(data) % 2)))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return total


@pytest.mark.parametrize("length", [1, 2, 1447, 65000])
@pytest.mark.parametrize("options", [0, 12])
def test_a_changed_packet_has_the_new_data_and_its_checksum(length, options):
    draw = random.Random(length)
    ip = b"\x45" + draw.randbytes(19)
    tcp = draw.randbytes(12) + bytes([(20 + options) // 4 << 4]) + draw.randbytes(7 + options)
    data = draw.randbytes(length)

    packet = with_data(ip + tcp + bytes(length), data)

    assert packet[:36] + packet[38:] == ip + tcp[:16] + tcp[18:] + data
    assert parse_segment(packet, 0.0, is_from_client=False).data == data
    assert ones_complement_sum(ip[12:] + struct.pack(">HH", 6, len(packet) - 20) + packet[20:]) == 0xFFFF
