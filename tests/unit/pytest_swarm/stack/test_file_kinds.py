"""Which changes below a mount are changes of the program."""

from __future__ import annotations

from pathlib import PurePath

import pytest

from pytest_swarm.stack.file_kinds import changes_program, is_server_code


@pytest.mark.parametrize(
    ("changed", "unchanged", "expected"),
    [
        ("/app/src/version", "/app/src/app.py", True),
        ("/app/config/urls.py", "/app/manage.py", True),
        ("/app/templates/cart.html", "/app/app.py", True),
        ("/var/www/html/index.php", "", True),
        ("/app/migrations/2.sql", "", True),
        ("/app/dist/server.js", "", True),
        ("/app/public/js/app.js", "", False),
        ("/app/lib/app.pyc", "/app/lib/app.py", False),
        ("/etc/shop/settings.py", "/etc/shop/reload.sh", False),
        ("/data/seed.json", "/data/backup.sh", False),
        ("/venv/a.dist-info/RECORD", "/venv/six.py", False),
    ],
)
def test_data_assets_and_settings_are_no_program(changed: str, unchanged: str, expected: bool) -> None:
    code = {each for each in map(PurePath, (changed, unchanged)) if is_server_code(each, b"", runs_javascript=True)}

    assert changes_program([PurePath(changed)], code) is expected
