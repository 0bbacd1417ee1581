"""The host of a Locust file, before the file runs."""

from pathlib import Path

import pytest

from pytest_swarm.analysis.load_settings.settings import BadLoad
from pytest_swarm.load.project.hosts import hosts_of


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("site_settings.py").write_text("PORT: int = 81\nURL = f'http://localhost:{PORT}'\nLOOP = LOOP")


def ports(host, options=(), **env):
    Path("locustfile.py").write_text(f"import os, site_settings\nclass Visitor(HttpUser):\n    host = {host}")
    return [port for _, port in hosts_of(Path("locustfile.py"), options, env)]


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("'http://localhost'", [80]),
        ("site_settings.URL + '/api'", [81]),
        ("os.getenv('UNSET_URL', 'http://web:82').rstrip('/')", [82]),
        ("os.environ.get('UNSET_URL') or site_settings.URL", [81]),
        ("os.getenv('SHOP_URL', 'http://web:82')", [83]),
        ("os.environ['SHOP_URL']", [83]),
        ("f'http://localhost:{free_port()}'", []),
        ("site_settings.LOOP", []),
        ("None", []),
        ("(", []),
    ],
)
def test_the_host_is_read_from_the_source(host, expected):
    assert ports(host, SHOP_URL="http://web:83") == expected


def test_the_settings_of_locust_override_the_source_in_their_order():
    own = "'http://localhost:1'"
    Path("pyproject.toml").write_text('[tool.other]\nhost = "http://localhost:9"\n')
    assert ports(own) == [1]
    Path("locust.conf").write_text("host = http://localhost:2\r\n", "utf-8-sig")
    assert ports(own) == [2]
    assert ports(own, LOCUST_HOST="http://localhost:3") == [3]
    assert ports(own, ["-r", "2", "--host=http://localhost:4"], LOCUST_HOST="http://localhost:3") == [4]


def test_the_settings_in_pyproject_are_read_as_toml():
    Path("pyproject.toml").write_text('[tool]\nlocust = {tags = [\n["a"]], host = "http://localhost:9"}\n')
    assert ports("None") == [9]
    Path("pyproject.toml").write_text("[tool.locust]\nhost = http://localhost:9\n")
    with pytest.raises(BadLoad, match=r"pyproject.toml cannot be read .*line 2"):
        ports("None")
