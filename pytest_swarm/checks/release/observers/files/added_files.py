"""Lists the paths that an overlay's top folder has added. Runs in a node: `python3 added_files.py FOLDERS_AS_JSON`.

The engine's own list of changes walks the whole image, which takes seconds for each container.
"""

from __future__ import annotations

import itertools
import json
import os
import sys
from collections.abc import Iterator, Sequence

_MAX_PATHS = 100_000


def added_paths(top: str, layers: Sequence[str], mounted_at: str) -> Iterator[str]:
    """Yield the paths as the container sees them. A changed or deleted file is also in one of the `layers`."""
    for folder, folders, files in os.walk(top):
        for name in (*folders, *files):
            path = os.path.relpath(os.path.join(folder, name), top)
            if not any(os.path.lexists(os.path.join(layer, path)) for layer in layers):
                yield os.path.join(mounted_at, path)


if __name__ == "__main__":
    paths = (path for overlay in json.loads(sys.argv[1]) for path in added_paths(*overlay))
    sys.stdout.write(json.dumps(list(itertools.islice(paths, _MAX_PATHS))))
