"""A load gets the files and variables that its Locust file uses, whatever else the project has."""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.load.generator_config import build_config, user_workload
from pytest_swarm.load.launcher import launcher_for
from pytest_swarm.load.project import selection
from pytest_swarm.load.project.container_copy import ContainerCopy
from pytest_swarm.load.project.scan import LocustProject, scan_project

FILE = "load/visitors.py"


@pytest.fixture(autouse=True)
def in_a_project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")


def write(files: Mapping[str, str]) -> None:
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def copied(*options: str) -> set[str]:
    files = ContainerCopy(scan_project(Path(FILE), options, {})).files()
    return {
        name.removeprefix(f"{Path.cwd()}/")
        for name, path in files.items()
        if path.is_file() and path.suffix not in (".pem", ".crt")
    }


@pytest.mark.parametrize(
    ("source", "needed"),
    [
        ("", "load/sibling.csv"),
        ("", "locust.conf"),
        ("", "etc/ci.conf"),
        ("def task():\n import common", "common/__init__.py"),
        ("from company.shop import routes", "src/company/shop/routes.py"),
        ("from shop import *", "shop/routes.py"),
        ("from ..shop import routes", "shop/routes.py"),
        ("import_module('shop.routes')", "shop/routes.py"),
        ("open('data/users.csv')", "data/users.csv"),
        ("open(f'data/users-{number}.csv')", "data/users-1.csv"),
        ("open(f'{root}/data/users.csv')", "data/users.csv"),
    ],
)
def test_of_a_large_project_only_the_needed_files_are_copied(
    monkeypatch: pytest.MonkeyPatch, source: str, needed: str
) -> None:
    monkeypatch.setattr(selection, "_SMALL_ENTRIES", 0)
    monkeypatch.syspath_prepend("src")
    write({FILE: f"{source}\nget('/media', '.', '..')", needed: "", "media/film": ""})

    assert copied("--config=etc/ci.conf") - {"/tmp/.locust.conf"} == {FILE, needed}


def test_joined_paths_are_followed_above_the_file_and_the_working_directory() -> None:
    source = "import sys, client; open(os.path.join('..', 'urls.json')); Path(__file__).parents[2] / 'the-client'"
    write({"app/tests/load/f.py": source, "app/the-client/client.py": "import faker", "../urls.json": ""})

    project = scan_project(Path("app/tests/load/f.py"), (), {})

    assert "faker" in project.names
    assert Path("../urls.json").resolve() in project.named_paths


def test_environments_history_reports_and_loops_are_left_out() -> None:
    skipped = {".git/HEAD", "any/pyvenv.cfg", "node_modules/x.js", "out/summary.json", "out/report.html"}
    write({FILE: "'.git'", "data/users.csv": "", **dict.fromkeys(skipped, "")})
    Path("data/loop").symlink_to("..")

    assert copied() - {"/tmp/.locust.conf"} == {FILE, "data/users.csv"}


def test_the_home_folder_is_no_project(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(Path.cwd()))
    write(dict.fromkeys([FILE, ".netrc", ".ssh/key", "letters/one", ".locust.conf"], ""))

    assert copied() == {FILE, "/tmp/.locust.conf"}


def test_a_file_that_is_too_large_is_left_out_with_a_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(selection, "MAX_MEGABYTES", 0)
    monkeypatch.setattr(selection, "_SMALL_BYTES", 5)
    write({FILE: "", "load/dump": "x" * 9, "load/users": "x"})
    copy = ContainerCopy(scan_project(Path(FILE), (), {}))

    assert copied() & {"load/dump", "load/users"} == {"load/users"}
    assert "not copied" in copy.remedy("No such file or directory: 'load/dump'")
    assert not copy.remedy("No such file or directory: 'load/typo'")


def test_a_project_does_not_replace_the_container_s_locust() -> None:
    project = LocustProject(Path("/opt/locust/visitors.py"), Path("/opt/locust"), [])

    assert ContainerCopy(project).place(project.file) == "/opt/user/opt/locust/visitors.py"


def test_an_editable_install_s_hook_is_followed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write({FILE: "import hooked", "../library/hooked.py": "import faker\nraise SystemExit"})
    specs = {"hooked": importlib.util.spec_from_file_location("hooked", tmp_path / "library/hooked.py")}
    monkeypatch.setattr(sys, "meta_path", [*sys.meta_path, SimpleNamespace(find_spec=lambda name, *_: specs.get(name))])

    project = scan_project(Path(FILE), (), {})

    assert tmp_path / "library" in project.search_path
    assert "faker" in project.names


def test_only_named_variables_are_inherited(monkeypatch: pytest.MonkeyPatch) -> None:
    inherited = {"API_KEY", "SHOP_REGION", "TENANT", "LOCUST_TAGS"}
    for name in (*inherited, "OTHER", "https_proxy"):
        monkeypatch.setenv(name, "1")
    write({FILE: "import shop", "shop.py": "'API_KEY', 'SHOP_', 'PATH', 'https_proxy'\nclass Settings:\n tenant: str"})

    assert scan_project(Path(FILE), (), {}).variables.keys() == inherited


@pytest.mark.integration
def test_a_local_process_runs_in_the_working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source = "import os, shop\nos.write(1, (open('data').read() + os.environ['API_KEY']).encode())\nos._exit(0)"
    write({FILE: source, "src/shop.py": "", "data": "key ", "flask.py": "1 / 0", "load/gevent.py": "1 / 0"})
    monkeypatch.syspath_prepend("src")
    monkeypatch.setenv("API_KEY", "heron-1234")
    swarm: Any = SimpleNamespace(network=None, confidential=set())
    settings = parse_settings({"locustfile": FILE})
    launcher = launcher_for(swarm, "load1", tmp_path / "files", tmp_path, settings)
    workload = user_workload(settings, launcher.locustfile, "127.0.0.1:1")

    launcher.prepare({})
    launcher.start(build_config(settings, workload, "load1", "", launcher.files, launcher.results))
    launcher.stop(timeout=60)

    assert launcher.output() == "key heron-1234"
    assert "heron-1234" in swarm.confidential
