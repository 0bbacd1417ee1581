"""`python -m pytest_swarm`: the command `swarm-rollout`."""

import sys

from pytest_swarm.cli.main import main

sys.exit(main())
