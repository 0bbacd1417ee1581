"""The arguments that `python -m pytest_swarm` rejects before it uses Docker, and its messages."""

from __future__ import annotations

import importlib.metadata
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.cli import main
from pytest_swarm.cli.release.check_config import check_config
from pytest_swarm.runtime.host import entry_point
from pytest_swarm.runtime.host.engine_client import DockerUnavailable


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ("cluster", "the following arguments are required: COMMAND"),
        ("cluster create --nodes 0", "argument --nodes: expected a whole number of at least 1, not '0'"),
        ("cluster create --name ../x", "argument --name: '../x' is not a name of letters, digits, '_', '-' and '.'"),
        ("cluster create --engine podman", "argument --engine: expected swarmd or docker, not 'podman'"),
        (
            "check --update web=shop:2 --reuse ../x",
            "argument --reuse: expected a name of letters, digits",
        ),
        ("cluster env", "the following arguments are required: NAME"),
        ("cluster rm", "the following arguments are required: NAME"),
    ],
)
def test_a_wrong_argument_is_a_usage_error(words: str, complaint: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main.main(words.split())

    assert ended.value.code == 2
    assert complaint in capsys.readouterr().err


@pytest.mark.integration
def test_a_check_does_not_import_pytest() -> None:
    """Importing pytest takes as long as all other imports of the command together."""
    program = "import sys, pytest_swarm.cli.release.check, pytest_swarm.cli.watch; print('_pytest' in sys.modules)"

    printed = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout

    assert printed == "False\n"


def test_the_name_alone_lists_the_commands(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.main([]) == 2
    assert "measure the requests that any deploy command loses" in capsys.readouterr().err


def test_a_missing_argument_is_not_lost_in_a_list_of_all_options(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.main(["check", "compose.yml"]) == 2
    assert capsys.readouterr().err.endswith(
        "with --image IMAGE, --update SERVICE=IMAGE or --to FILE, or use --from REF\n"
    )
    with pytest.raises(SystemExit):
        main.main([name := "advise"])

    assert capsys.readouterr().err == (
        f"usage: swarm-rollout {name} [options] FILE... --update SERVICE=IMAGE\n"
        f"swarm-rollout {name}: error: the following arguments are required: --update\n"
    )


def test_the_version_is_that_of_the_distribution(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main.main(["--version"])

    assert ended.value.code == 0
    assert capsys.readouterr().out == f"swarm-rollout {importlib.metadata.version('pytest-swarm-rollout')}\n"


def test_more_managers_than_nodes_are_refused(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    host: Any = SimpleNamespace(close=lambda: None)
    monkeypatch.setattr(entry_point, "connect_host", lambda: host)

    assert main.main(["cluster", "create", "--nodes", "2", "--managers", "3"]) == 1

    assert capsys.readouterr().err == (
        "--managers is 3, but there are only 2 nodes: raise --nodes or lower --managers\n"
    )


def test_a_missing_engine_is_one_line(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    def refuse() -> None:
        raise DockerUnavailable("no Docker Engine responds here")

    monkeypatch.setattr(entry_point, "connect_host", refuse)

    assert main.main(["cluster", "ls"]) == 1

    assert capsys.readouterr().err == "no Docker Engine responds here\n"


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ("", "name a Compose file, or an existing swarm with --context NAME or --swarm-host URL\n"),
        ("app.yml --context x", "app.yml applies to a new cluster, but an existing swarm is named, too: "),
        ("-c app.yml --context x", "app.yml applies to a new cluster, but an existing swarm is named, too: "),
        ("--context x --reuse dev", "--reuse applies to a new cluster, but an existing swarm is named, too: "),
        ("app.yml --reuse dev --keep never", "--keep is 'never', but --reuse keeps the cluster: remove one of them\n"),
        ("--context x --through web:80 --port 81", "--through is web:80, but --port is 81: remove one of them\n"),
        ("--context x --path orders", "--path is 'orders'"),
        ("--context x --rate 0", "--rate is 0: expected a number above 0 for an open load"),
        ("--context x --expect good", "--expect is 'good'"),
        ("--context x --locustfile /nowhere.py", "there is no locustfile /nowhere.py"),
        ("--swarm-host ssh://", "ssh:// cannot be used: expected ssh://USER@HOST:PORT, without a password\n"),
    ],
)
@pytest.mark.parametrize("command_name", ["check", "advise"])
def test_an_existing_swarm_needs_no_local_engine(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    command_name: str,
    words: str,
    complaint: str,
) -> None:
    monkeypatch.delattr("pytest_swarm.cli.release.deployment.connect_host")

    # The last one may also be an unhealthy swarm.
    status = 1 if "ssh" in words else 2
    assert main.main([command_name, "--update", "web=shop:2", *words.split()]) == status

    assert capsys.readouterr().err.startswith(complaint)


def test_files_stand_in_for_external_secrets_and_configs(capsys: pytest.CaptureFixture[str]) -> None:
    words = ["check", "app.yml", "--update", "web=shop:2", "--secret", "key=test.key", "--config", "nginx=/etc/n.conf"]

    config, _ = check_config(main._parser().parse_args(words))

    assert config.external_files["secrets"] == {"key": Path("test.key"), "nginx": Path("/etc/n.conf")}
    with pytest.raises(SystemExit):
        main.main([*words, "--secret", "key"])
    assert "'key' is not NAME=FILE, such as db_password=./test-password" in capsys.readouterr().err
