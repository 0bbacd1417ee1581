"""Locust for the load container, which runs the node image.

Locust is pinned, whatever is installed next to pytest, so that results are reproducible. Never import it here: it would
monkey-patch the pytest process.
"""

from __future__ import annotations

LOCUST_MOUNT = "/opt/locust"
"""Its folder in the node image. `swarmd` does not import from there."""
GENERATOR_PACKAGES = ("lxml", "webencodings")  # what the load generator imports, and Locust does not install
LOAD_PACKAGES = ("locust", *GENERATOR_PACKAGES)
