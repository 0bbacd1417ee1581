"""The files that Locust loads with `-f`."""

from swarm_loadgen.config import Config

CONFIG: Config
"""Set by `launch` before Locust loads these files: Locust offers no way to pass them an object."""
