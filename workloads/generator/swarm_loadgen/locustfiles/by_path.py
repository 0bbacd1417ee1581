"""Loads a user's Locust file whose path has a comma, where Locust would split it.

Locust gets this file instead, and finds in it all that the user's file defines. The user's file has its usual
`__file__` and `__name__`.
"""

from __future__ import annotations

import importlib.machinery
import importlib.util
import os
import pathlib
import sys

_path = pathlib.Path(os.environ["SWARM_LOCUSTFILE"])
_loader = importlib.machinery.SourceFileLoader(_path.stem, str(_path))
_spec = importlib.util.spec_from_file_location(_path.stem, _path, loader=_loader)
assert _spec is not None
_module = importlib.util.module_from_spec(_spec)
sys.modules[_path.stem] = _module
_loader.exec_module(_module)
globals().update({name: value for name, value in vars(_module).items() if not name.startswith("__")})
