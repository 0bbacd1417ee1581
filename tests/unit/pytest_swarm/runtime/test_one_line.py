"""The line of a program's output that names the cause."""

from __future__ import annotations

import pytest

from pytest_swarm.runtime.one_line import failure_line

CLOSED_INDEX = b"""
WARNING: Retrying (Retry(total=0)) after connection broken by 'NewConnectionError("refused")': /simple/msgspec/
ERROR: Cannot install msgspec because these package versions have conflicting dependencies.
ERROR: ResolutionImpossible: for help visit https://pip.pypa.io/en/latest/topics/dependency-resolution/
"""
CLOSED_MIRROR = b"""
Reading package lists...
E: Failed to fetch http://mirror/debian/dists/trixie/InRelease  Could not connect to mirror:80
E: Some index files failed to download. They have been ignored, or old ones used instead.
I: removing tempdir /tmp/mmdebstrap.KsU9T_3wAo...
E: mmdebstrap failed to run
"""
FULL = b"""
dpkg: error processing archive libc6.deb (--unpack): cannot copy extracted data: No space left on device
E: Sub-process env returned an error code (1)
"""


@pytest.mark.parametrize(
    ("output", "beginning"),
    [
        (CLOSED_INDEX, "WARNING: Retrying (Retry(total=0)) after connection broken by"),
        (CLOSED_MIRROR, "E: Failed to fetch http://mirror/debian"),
        (FULL, "dpkg: error processing archive libc6.deb"),
        (b"I: one\nE: Unable to locate package x\nE: mmdebstrap failed to run\n", "E: Unable to locate package x"),
        (b"one\ntwo\n", "two"),
        (b"", "no message"),
    ],
)
def test_the_cause_is_preferred_to_its_consequences(output: bytes, beginning: str) -> None:
    assert failure_line(output).startswith(beginning)
