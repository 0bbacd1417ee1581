"""A substitute `alpine` image, because no registry is reachable: the sample image's `sh` and `sleep`, and `nslookup`.

The `nslookup` is a short Python script that prints what the article's did: each address with its reverse name.
"""

from __future__ import annotations

from pathlib import Path

from tests.support.standalone_nodes import add_programs

# Names are passed as bytes, because the sample image's Python has no IDNA codec.
NSLOOKUP = b"""#!/usr/bin/python3 -ISB
import socket
import sys

name = sys.argv[1]
try:
    found = {each[4][0] for each in socket.getaddrinfo(name.encode(), None, socket.AF_INET, socket.SOCK_STREAM)}
except OSError:
    sys.exit(f"nslookup: can't resolve '{name}'")
print(f"\\nName:      {name}")
for number, address in enumerate(sorted(found), start=1):
    try:
        reverse = " " + socket.gethostbyaddr(address.encode())[0]
    except OSError:
        reverse = ""
    print(f"Address {number}: {address}{reverse}")
"""


def add_alpine(sample: Path, target: Path) -> None:
    """Write the `alpine` archive, based on the sample service's archive."""
    add_programs(sample, target, {"bin/nslookup": NSLOOKUP})
