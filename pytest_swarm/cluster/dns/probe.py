"""Queries a DNS name repeatedly, in a container on the service's network, and prints one line per query.

    python3 -c "$(cat probe.py)" <name> <seconds between queries>
    <sent at> <received at> <code> <smallest TTL> <address>,<address>,...

Times are seconds since the epoch. The code is the DNS response code (0 = NOERROR, 3 = NXDOMAIN), or -1 if no response
arrived within a second. The probe imports few modules, so that it runs in any image with Python.
"""

import socket
import sys
import time

TIMEOUT_SECONDS = 1.0
PORT = 53
TYPE_A = 1
TRUNCATED = 0x02


def encode_query(number: int, name: str) -> bytes:
    """Encode a query for the A records of a name."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return number.to_bytes(2, "big") + b"\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00" + labels + b"\x00\x00\x01\x00\x01"


def skip_name(data: bytes, at: int) -> int:
    """Return the offset after the name that starts at offset `at`."""
    while data[at]:
        if data[at] >= 0xC0:
            return at + 2
        at += 1 + data[at]
    return at + 1


def parse_response(data: bytes) -> tuple[int, int, list[str]]:
    """Return the response code, and the smallest TTL and the addresses in the answer section."""
    at = skip_name(data, 12) + 4
    addresses: list[str] = []
    ttl = 0
    for _ in range(int.from_bytes(data[6:8], "big")):
        at = skip_name(data, at)
        kind = int.from_bytes(data[at : at + 2], "big")
        record_ttl = int.from_bytes(data[at + 4 : at + 8], "big")
        size = int.from_bytes(data[at + 8 : at + 10], "big")
        at += 10
        if kind == TYPE_A:
            ttl = min(ttl, record_ttl) if addresses else record_ttl
            addresses.append(".".join(str(byte) for byte in data[at : at + size]))
        at += size
    return data[3] & 15, ttl, addresses


def ask(server: str, number: int, name: str) -> tuple[int, int, list[str]]:
    """Send one query and parse the response. The code is -1 if the server does not respond."""
    query = encode_query(number, name)
    try:
        data = query_udp(server, query)
        if data[2] & TRUNCATED:
            data = query_tcp(server, query)
    except OSError:
        return -1, 0, []
    return parse_response(data)


def query_udp(server: str, query: bytes) -> bytes:
    """Send a query over UDP. The response may be truncated."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(TIMEOUT_SECONDS)
        client.connect((server, PORT))
        client.send(query)
        data = client.recv(4096)
        while data[:2] != query[:2]:
            data = client.recv(4096)
        return data


def query_tcp(server: str, query: bytes) -> bytes:
    """Send a query over TCP, which prefixes each message with its length and never truncates."""
    with socket.create_connection((server, PORT), TIMEOUT_SECONDS) as client, client.makefile("rb") as stream:
        client.sendall(len(query).to_bytes(2, "big") + query)
        return stream.read(int.from_bytes(stream.read(2), "big"))


def nameserver(root: str = "") -> str:
    with open(f"{root}/etc/resolv.conf") as lines:
        return next(line.split()[1] for line in lines if line.startswith("nameserver"))


def main(name: str, interval: float) -> None:
    server = nameserver()
    number = 0
    while True:
        number = (number + 1) % 65536
        sent = time.time()
        code, ttl, addresses = ask(server, number, name)
        sys.stdout.write("%.6f %.6f %d %d %s\n" % (sent, time.time(), code, ttl, ",".join(sorted(addresses))))  # noqa: UP031
        sys.stdout.flush()
        time.sleep(max(0.0, sent + interval - time.time()))


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]))
