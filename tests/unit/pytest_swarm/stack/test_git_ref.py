"""The old version comes from a git ref."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest.mock import Mock

import pytest

from pytest_swarm.cluster.compose.compose_build import NotBuilt
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.stack.file_kinds import may_be_released
from pytest_swarm.stack.git_ref import _build_in, checked_out


def git(folder: Path, *arguments: str) -> str:
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    return subprocess.check_output(["git", "-C", folder, *identity, *arguments], text=True, timeout=60)


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    (folder := tmp_path / "shop").mkdir()
    files = {"compose.yml": "old", ".gitignore": ".env\n*.db\nnode_modules/\n", ".gitattributes": "* export-ignore"}
    for name, text in files.items():
        (folder / name).write_text(text)
    git(folder, "init", "-q", "-b", "main")
    git(folder, "add", ".")
    git(folder, "commit", "-qm", "Add the shop")
    (folder / "node_modules/left-pad").mkdir(parents=True)
    for name in ("compose.yml", ".env", "dev.db", "ci.yml"):
        (folder / name).write_text("new")
    return folder


@pytest.mark.integration
def test_the_ref_gets_the_settings_but_not_the_data_of_the_working_tree(repository: Path) -> None:
    before = git(repository, "status", "--porcelain"), (repository / ".git/index").read_bytes()

    with checked_out("main", repository) as (checkout, new):
        first, second = checkout.compose_files([repository / "compose.yml", repository / "ci.yml"])
        assert (first.read_text(), first.parent.name, second) == ("old", "shop", repository / "ci.yml")
        assert {each.name for each in checkout.root.iterdir()} == {
            "compose.yml",
            ".gitignore",
            ".gitattributes",
            ".env",
        }
        assert {each.name for each in new.root.iterdir()} - {each.name for each in checkout.root.iterdir()} == {
            "ci.yml"
        }
        assert (new.root / "compose.yml").read_text() == "new"
        checkout.link_environments()
        assert (checkout.root / "node_modules/left-pad").resolve() == repository / "node_modules/left-pad"

    assert not checkout.root.exists()
    assert (repository / "node_modules").is_dir()
    assert ((repository / ".git/index").read_bytes(), git(repository, "status", "--porcelain")) == before[::-1]


@pytest.mark.integration
def test_paths_in_the_working_tree_are_replaced(repository: Path) -> None:
    mount = {"type": "bind", "source": str(repository / "src"), "target": "/app"}
    model = {"services": {"web": {"volumes": [mount], "build": {"context": str(repository)}}, "db": {}}}

    with checked_out("main", repository) as (old, _):
        assert old.with_own_paths(Merged({}, model=model)) == {
            "web": {"volumes": [mount | {"source": str(old.root / "src")}], "build": {"context": str(old.root)}}
        }


@pytest.mark.integration
def test_a_shallow_clone_gets_the_command_that_fetches_the_ref(repository: Path, tmp_path: Path) -> None:
    git(repository, "checkout", "-qb", "feature")
    git(repository, "commit", "-qam", "Change the shop")
    git(tmp_path, "clone", "-q", "--depth=1", repository.as_uri(), "clone")

    with (
        pytest.raises(BadStack, match="shallow clone lacks origin/main") as raised,
        checked_out("origin/main", tmp_path / "clone"),
    ):
        pass

    git(tmp_path / "clone", *str(raised.value).split("`")[1].split()[1:], "-q")
    with checked_out("origin/main", tmp_path / "clone") as (checkout, _):
        assert (checkout.root / "compose.yml").read_text() == "old"


@pytest.mark.integration
@pytest.mark.parametrize(("ref", "message"), [("mian", "git knows no mian"), ("--all", "git knows no --all")])
def test_an_unknown_ref_is_named(repository: Path, ref: str, message: str) -> None:
    with pytest.raises(BadStack, match=message), checked_out(ref, repository):
        pass


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


@pytest.mark.integration
def test_ignored_code_is_left_out_and_named_but_settings_are_copied(repository: Path) -> None:
    settings = ["local_settings.py", "certs/key.pem", "certs/renew.sh", "config/database.php", "_version.py"]
    code = {"dist/app.js": "", "dist/config.js": "", "api_pb2.py": "", "server": "\x7fELF", "htmlcov/index.html": ""}
    write(repository, {".git/info/exclude": "*", **code, **dict.fromkeys(settings, "")})

    with checked_out("main", repository) as versions:
        for each in versions:
            assert [name for name in (*settings, *code) if (each.root / name).exists()] == settings
            assert each.left_out == ["api_pb2.py", "dist", "server"]


@pytest.mark.integration
def test_links_do_not_lead_back_to_the_code_of_the_working_tree(repository: Path) -> None:
    write(repository, {"client/index.js": "old", ".venv/.gitignore": "*", ".venv/lib/a.py": ""})
    (repository / "current").symlink_to(repository / "client")
    git(repository, "add", ".")
    git(repository, "commit", "-qm", "Add the client")
    write(repository, {"client/index.js": "new", "node_modules/@shop/other/index.js": ""})
    (repository / "node_modules/@shop/client").symlink_to("../../client")

    with checked_out("main", repository) as (old, _):
        old.link_environments()
        assert (old.root / "node_modules/@shop/client/index.js").read_text() == "old"
        assert (old.root / ".venv/lib/a.py").exists()
        model = {"services": {"web": {"build": {"context": str(old.root / "current")}}}}
        assert old.with_own_paths(Merged({}, model=model)) == {"web": {"build": {"context": str(old.root / "client")}}}


@pytest.mark.integration
def test_only_the_exports_of_a_killed_run_are_removed(
    repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    killed = "import os, pytest_swarm.stack.git_ref as g\nwith g.checked_out('main', '.'): os._exit(0)"
    subprocess.run([sys.executable, "-c", killed], cwd=repository, check=True, timeout=60)
    (left,) = tmp_path.glob("swarm-*")

    with checked_out("main", repository) as (running, _), checked_out("main", repository):
        assert (left.exists(), running.root.exists()) == (False, True)


@pytest.mark.integration
def test_permissions_that_git_does_not_record_are_no_change(repository: Path) -> None:
    (repository / "compose.yml").chmod(0o440)

    with checked_out("main", repository) as versions:
        assert len({(each.root / "compose.yml").stat().st_mode for each in versions}) == 1


@pytest.mark.integration
def test_a_sparse_checkout_deletes_nothing(repository: Path) -> None:
    write(repository, {"omitted/a": "kept", "present/b": ""})
    git(repository, "add", ".")
    git(repository, "commit", "-qm", "Add two folders")
    git(repository, "sparse-checkout", "set", "present")

    with checked_out("main", repository) as (_, new):
        assert (new.root / "omitted/a").read_text() == "kept"


@pytest.mark.integration
def test_a_venv_that_is_a_file_is_a_setting(repository: Path) -> None:
    write(repository, {".git/info/exclude": ".venv", ".venv": "shop-environment"})

    with checked_out("main", repository) as (old, _):
        old.link_environments()
        assert (old.root / ".venv").read_text() == "shop-environment"


def test_migrations_and_code_may_be_released_but_not_tests_or_documents() -> None:
    released = "db/2.sql db/changelog/2.xml migrations/2_test_flag.py shop/docs/views.py templates/a.html latest/a.go"
    others = "docs/conf.py MIGRATING.md __tests__/a.js tests/seed.sql a_test.go .github/a.py .eslintrc.js deploy.sh"

    assert [name for name in f"{released} {others}".split() if may_be_released(Path(name))] == released.split()


@pytest.mark.integration
def test_a_sparse_partial_clone_fetches_its_files_at_once(repository: Path, tmp_path: Path, monkeypatch) -> None:
    write(repository, {f"other/{name}": name for name in "abc"})
    git(repository, "add", "other")
    git(repository, "commit", "-qm", "Add another program")
    git(repository, "config", "uploadpack.allowFilter", "true")
    git(tmp_path, "clone", "-q", "--filter=blob:none", "--sparse", repository.as_uri(), "clone")
    monkeypatch.setenv("GIT_TRACE", str(tmp_path / "trace"))

    with checked_out("main", tmp_path / "clone") as checkouts:
        assert [(checkout.root / "other/c").read_text() for checkout in checkouts] == ["c", "c"]

    assert (tmp_path / "trace").read_text().count("built-in: git fetch") == 1


@pytest.mark.integration
def test_an_lfs_file_has_the_form_that_it_has_in_the_working_tree(repository: Path, monkeypatch) -> None:
    for name in ("GIT_CONFIG_SYSTEM", "GIT_CONFIG_GLOBAL"):  # they may install the real filter
        monkeypatch.setenv(name, os.devnull)
    pointer = "version https://git-lfs.github.com/spec/v1"
    write(repository, {"pulled.bin": pointer, "skipped.bin": pointer})
    git(repository, "add", ".")
    git(repository, "commit", "-qm", "Add models")
    write(repository, {".git/info/attributes": "*.bin filter=lfs", "pulled.bin": "content"})
    git(repository, "config", "filter.lfs.smudge", '[ "$GIT_LFS_SKIP_SMUDGE" ] && cat || printf content')

    with checked_out("main", repository) as (old, _):
        assert [(old.root / name).read_text() for name in ("pulled.bin", "skipped.bin")] == ["content", pointer]


@pytest.mark.integration
def test_a_build_that_misses_the_history_gets_it(repository: Path) -> None:
    git(repository, "tag", "v1")

    def build() -> dict[str, str]:
        if not (old.root / ".git").exists():
            raise NotBuilt('"/.git": not found')
        return {"web": git(old.root, "describe", "--tags", "--dirty").strip()}

    with checked_out("main", repository) as (old, _):
        assert _build_in(old, build, "") == {"web": "v1"}
        assert not (old.root / ".git").exists()


@pytest.mark.integration
def test_a_build_that_misses_ignored_data_says_why(repository: Path) -> None:
    with checked_out("main", repository) as (old, _), pytest.raises(BadStack, match=r"the ignored data in dev\.db:"):
        _build_in(old, Mock(side_effect=NotBuilt('"/dev.db": not found')), "")
