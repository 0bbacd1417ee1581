"""Runs system commands. A failure is reported as one line with the command and the end of its output."""

import subprocess
from collections.abc import Sequence

TIMEOUT_S = 120.0


def run(command: Sequence[str], stdin: str = "", timeout_s: float = TIMEOUT_S) -> str:
    """Run the command and return its stdout. Raises `OSError` when it is missing, fails or times out."""
    try:
        result = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False, timeout=timeout_s)
    except subprocess.TimeoutExpired:
        raise OSError(f"{' '.join(command)} timed out after {timeout_s:g} s") from None
    if result.returncode != 0:
        lines = (result.stderr or result.stdout).strip().splitlines()
        raise OSError(f"{' '.join(command)} failed: {lines[-1].strip() if lines else 'no message'}")
    return result.stdout
