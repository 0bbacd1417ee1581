"""Explores a web application with a browser: logs in, follows links, clicks buttons and submits forms.

`process.py` starts the browser's process, in which `walk.py` does what `frontier.py` chooses. Only that process imports
Playwright. `gate.py` runs in the proxy, and makes the final decision on each request.
"""

from pytest_swarm.checks.release.probes.replay.explorer.model import Exploration, Login, Scope
from pytest_swarm.checks.release.probes.replay.explorer.process import explore, require_browser

__all__ = ["Exploration", "Login", "Scope", "explore", "require_browser"]
