"""Locates the source that runs in containers: the packages `orchestrator` and `workloads`.

In the repository, they are beside this package. A wheel has them inside it, because their names are too common for a
user's environment.
"""

from __future__ import annotations

import importlib
import sys
from pathlib import Path

_SHIPPED = Path(__file__).with_name("shipped")
ROOT = _SHIPPED if _SHIPPED.exists() else Path(__file__).parents[1]


def run_swarmd() -> int:
    """Entry point of the command `swarmd`."""
    sys.path.insert(0, str(ROOT))
    main = importlib.import_module("orchestrator.__main__").main
    return int(main())
