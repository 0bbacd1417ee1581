from pytest_swarm.cluster.services.listening_ports import listening_ports


def test_ports_on_the_loopback_do_not_count() -> None:
    sockets = ["0B00007F:A1B2 00000000:0000 0A", "00000000:1F40 00000000:0000 0A", "0200000A:1F41 0300000A:0050 01"]
    sockets += [f"{'0' * 24}01000000:0016 {'0' * 32}:0000 0A", f"{'0' * 32}:0050 {'0' * 32}:0000 0A"]
    assert listening_ports("".join(f"  {n}: {each} 0\n" for n, each in enumerate(sockets))) == {8000, 80}
