"""Loads a user's Locust file whose path Locust does not accept, such as one with a comma.

This module exposes everything that the user's file defines. The user's file keeps its `__file__` and `__name__`.
"""

import importlib.machinery
import importlib.util
import pathlib
import sys

from swarm_loadgen.locustfiles import USER_FILE

_path = pathlib.Path(USER_FILE)
_loader = importlib.machinery.SourceFileLoader(_path.stem, str(_path))
_spec = importlib.util.spec_from_file_location(_path.stem, _path, loader=_loader)
assert _spec is not None
_module = sys.modules[_path.stem] = importlib.util.module_from_spec(_spec)
_loader.exec_module(_module)
globals().update({name: value for name, value in vars(_module).items() if not name.startswith("__")})
