"""Locust for the load container, which runs the node image.

Locust is pinned, whatever is installed next to pytest, so that results are reproducible. Never import it here: it would
monkey-patch the pytest process.
"""

from __future__ import annotations

from pathlib import Path

import swarm_loadgen

GENERATOR = Path(swarm_loadgen.__file__).parent
GENERATOR_MOUNT = "/opt/generator"
"""The node image has the generator for its bytecode. Each load copies the source again, as the image may be older."""
LOCUST_MOUNT = "/opt/locust"
"""Its folder in the node image. `swarmd` does not import from there."""
GENERATOR_PACKAGES = ("lxml",)  # what the load generator imports, and Locust does not install
LOAD_PACKAGES = ("locust", *GENERATOR_PACKAGES)


def generator_files() -> dict[str, Path]:
    """Return the generator's source files by their paths in the container."""
    return {f"{GENERATOR_MOUNT}/{path.relative_to(GENERATOR.parent)}": path for path in GENERATOR.rglob("*.py")}
