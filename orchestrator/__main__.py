"""`python3 -m orchestrator`: the command `swarmd`, which is in `command_line.py`.

This module imports almost nothing, so that all other modules can be loaded from the compiled bundle.
"""

import sys
from collections.abc import Sequence

from orchestrator.compiled import use_compiled


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit code. Exits with 2 for unknown arguments."""
    use_compiled()
    from orchestrator import command_line

    return command_line.main(arguments)


if __name__ == "__main__":
    sys.exit(main())
