"""Explores a web application with a browser: logs in, follows links, clicks buttons and submits forms.

`process.py` starts the browser's process, in which `walk.py` does what `frontier.py` chooses. Only that process imports
Playwright.
"""

from pytest_swarm.replay.explorer.model import Exploration, Login
from pytest_swarm.replay.explorer.process import explore, require_browser

__all__ = ["Exploration", "Login", "explore", "require_browser"]
