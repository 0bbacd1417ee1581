"""The docs are accurate: every example is run or checked, and every option and name in them exists.

The examples that need a cluster are run by tests/cluster/test_documents.py. Here each is collected by the plugin with
its fixtures and markers; test_example_types.py type-checks them.
"""

from __future__ import annotations

import functools
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from pytest_swarm import Cluster, DnsLedger, DnsWatch, ExistingSwarm, Fault, Ledger, LoadRun, Service, options
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.cli.main import _parser
from pytest_swarm.cli.release.check_config import skew_config
from pytest_swarm.cli.release.replay_options import LOGIN_VARIABLE
from pytest_swarm.cli.release.settings import apply_settings
from pytest_swarm.cluster.faults.methods import FaultMethods
from tests.manual.api import attribute_names
from tests.manual.commands import PROGRAMS, parse, words_of
from tests.manual.documents import (
    CHECKOUT,
    DOCUMENTS,
    Example,
    commands,
    examples,
    first_column,
    inline,
    languages,
    name_in_tests,
)
from tests.manual.tutorials import TUTORIAL, TUTORIALS, missing_passages, steps_of

PYTHON = examples("python")
COMMANDS = commands()
MAKEFILES = (CHECKOUT / "Makefile", *(CHECKOUT / ".ci/make").glob("*.mk"))
TARGETS = {target for path in MAKEFILES for target in re.findall(r"^([\w-]+):", path.read_text(), re.M)}
CHECKED_LANGUAGES = {"python", "console", "diff", "yaml", "ini", "toml", ""}


def names(values: list[Example]) -> list[str]:
    return [value.name for value in values]


def test_every_example_is_in_a_checked_language() -> None:
    assert languages() <= CHECKED_LANGUAGES


def test_the_settings_of_the_guide_are_valid(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (example,) = examples("toml")
    (tmp_path / "swarm-rollout.toml").write_text(example.source)
    monkeypatch.chdir(tmp_path)

    args = _parser().parse_args(["skew"])
    apply_settings(args, args.skew_parser, ["skew"])

    assert skew_config(args)[0].choices.accept


def test_there_are_examples() -> None:
    """pytest skips a test whose list of parameters is empty."""
    assert len(PYTHON) > 5
    assert len(COMMANDS) > 5
    assert examples("ini")
    assert examples("yaml")


# Python ------------------------------------------------------------------------------------------------------


@pytest.mark.integration
def test_the_fixtures_and_markers_of_the_examples_exist(
    pytester: pytest.Pytester, run_apart: Callable[..., pytest.RunResult]
) -> None:
    """With --setup-plan pytest looks for every fixture, and the plugin reads every marker, but nothing is booted."""
    for example in PYTHON:
        # A Locust file has no fixtures, and importing Locust would patch pytest's process.
        if not example.is_module or "from locust import" in example.source:
            continue
        # One folder per example, because some are a conftest.py.
        folder = pytester.mkdir(example.name)
        if "swarm_images" in example.source and "def test_" not in example.source:
            (folder / "conftest.py").write_text(f"import pytest\n{example.source}")
            (folder / "test_it.py").write_text("def test_images(swarm_images): pass")
        else:
            (folder / "test_it.py").write_text(f"import pytest\n{example.source}")
    result = run_apart("--setup-plan", "--strict-markers", "--import-mode=importlib")
    assert result.ret == pytest.ExitCode.OK
    assert result.parseoutcomes().get("error") is None


def test_the_diffs_of_the_tutorial_apply() -> None:
    """tests/cluster/test_tutorials.py runs the steps."""
    failing, fixed, *_ = steps_of(TUTORIAL)

    fix = 'order="start-first"'
    assert "1 failed" in failing.shown
    assert fix not in failing.files["test_update.py"]
    assert fix in fixed.files["test_update.py"]


@pytest.mark.parametrize(
    ("page", "file"),
    [
        ("README.md", "test_release.py"),
        ("docs/guide/test-a-release.md", "test_release.py"),
        ("docs/guide/loads.md", "locustfile.py"),
    ],
)
def test_a_page_shows_the_file_of_the_example_shop(page: str, file: str) -> None:
    """tests/cluster/test_tutorials.py runs the shop."""
    assert (CHECKOUT / "examples/shop" / file).read_text() in (CHECKOUT / page).read_text()


@pytest.mark.parametrize(
    ("printed", "missing"),
    [
        ("E   0 of 31\nE     lost\nnote\n1 passed in 0.5s", []),
        ("10 of 20 lost\n1 passed in 2.0s", ["0 of 20 lost\n"]),
        ("0 of 20 lost\n1 failed in 2.0s", ["1 passed in 2.0s\n"]),
        ("1 passed in 2.0s\n0 of 20 lost", ["1 passed in 2.0s\n"]),
    ],
)
def test_a_wrong_output_would_be_noticed(printed: str, missing: list[str]) -> None:
    assert missing_passages("...\n0 of 20 lost\n...\n1 passed in 2.0s\n", printed) == missing


# Commands, options and settings ------------------------------------------------------------------------------


@pytest.mark.integration
@pytest.mark.parametrize(("example", "command"), COMMANDS, ids=[f"{each.name}: {text}" for each, text in COMMANDS])
def test_a_documented_command_is_accepted(
    example: Example, command: str, pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Run as much as needs no Docker: pytest collects, and the commands parse their arguments."""
    words = words_of(command)
    while "=" in words[0]:
        name, _, value = words.pop(0).partition("=")
        monkeypatch.setenv(name, value)
    program, arguments = Path(words[0]).name, words[1:]
    in_checkout = any((CHECKOUT / word.partition("::")[0]).exists() for word in arguments)
    if program == "pytest" and not in_checkout:
        files = [Path(word).stem for word in arguments if word.endswith(".py")]
        pytester.makepyfile(**dict.fromkeys(["test_any", *files], "def test_one(): pass"))
        # In-process, because there are many commands and imports dominate each run.
        result = pytester.runpytest_inprocess(*arguments, "--collect-only", "-q", "-p", "no:cacheprovider")
        assert result.ret == pytest.ExitCode.OK, result.outlines + result.errlines
        return
    if program == "pytest":
        call = [sys.executable, "-m", "pytest", *arguments, "--collect-only", "-q", "-p", "no:cacheprovider"]
    elif program in PROGRAMS:
        parse(program, arguments)
        return
    elif words[:3] == [words[0], "-m", "pytest_swarm"]:
        parse("swarm-rollout", words[3:])
        return
    elif program == "make":
        # Only looked up: even a dry run executes the recipe lines that call make.
        assert set(arguments) <= TARGETS
        return
    elif program in {
        "docker",
        "dockerd",
        "git",
        "cd",
        "source",
        "pip",
        "python3",
        "apt-get",
        "systemctl",
        "curl",
        "ufw",
        "firewall-cmd",
    }:
        return  # a third-party command
    else:
        pytest.fail(f"{example.name} runs {program}, and no test knows how to check that")
    ended = subprocess.run(call, cwd=CHECKOUT, capture_output=True, text=True, timeout=120, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr


@pytest.mark.parametrize(
    "command",
    [
        "swarm-rollout skew compose.yml --nonsense x",
        "swarm-rollout check compose.yml --nodes many",
        "swarm-rollout advise compose.yml",
        'eval "$(swarm-rollout cluster env swarm n1 --nonsense)"',
        "python -m pytest_swarm clean --nonsense",
        "swarmd install --nonsense",
        "pytest --swarm-nonsense",
        "make nonsense",
    ],
)
def test_a_wrong_command_would_be_noticed(
    command: str, pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises((SystemExit, AssertionError)):
        test_a_documented_command_is_accepted(COMMANDS[0][0], command, pytester, monkeypatch)


def test_a_wrong_gitlab_job_would_be_noticed() -> None:
    source = "job: {script: [swarm-rollout check compose.yml --nonsense]}"
    with pytest.raises(SystemExit, match="2"):
        test_a_workflow_passes_valid_inputs(Example(DOCUMENTS[0], 1, "yaml", source))


@pytest.mark.parametrize("example", examples("ini"), ids=names(examples("ini")))
def test_a_documented_ini_file_is_accepted(example: Example, pytester: pytest.Pytester) -> None:
    pytester.makeini(example.source)
    pytester.makepyfile("def test_one(): pass")
    assert pytester.runpytest_inprocess("--strict-config", "--collect-only").ret == 0


@pytest.mark.parametrize("example", examples("yaml"), ids=names(examples("yaml")))
def test_a_workflow_passes_valid_inputs(example: Example) -> None:
    """A workflow calls the gate as a separate job, or the action as a step."""
    source = yaml.safe_load(example.source)
    if example.source.startswith("# compose.yml"):
        assert example.path in TUTORIALS, "only a tutorial's Compose file is run"
        return
    if "script" in (job := next(iter(source.values())) if isinstance(source, dict) else {}):  # GitLab
        program, *arguments = words_of(job["script"][-1])
        parse(Path(program).name, arguments)
        return
    *_, call = source if isinstance(source, list) else source["jobs"].values()
    *_, call = call.get("steps", [call])
    used = CHECKOUT / re.sub(r"^OWNER/REPO/|@REF$|^\./\.github/swarm-rollout/", "", call["uses"])
    if used.is_dir():
        inputs = yaml.safe_load((used / "action.yml").read_text())["inputs"]
    else:
        inputs = yaml.safe_load(used.read_text())[True]["workflow_call"][
            "inputs"
        ]  # YAML parses the key `on` as a boolean
    required = {name for name, each in inputs.items() if each.get("required")}
    assert required <= set(call.get("with", ())) <= set(inputs)
    Budget.parse(call.get("with", {}).get("loss-budget", "lost=0"))


DAEMON_VARIABLES = set(re.findall(r'environment\.get\("(\w+)"', (CHECKOUT / "orchestrator/config.py").read_text()))
METRICS = set(re.findall(r'"(swarm_\w+)"', (CHECKOUT / "orchestrator/admin/metrics_rules.py").read_text()))


def words_about_options(path: Path) -> set[str]:
    text = path.read_text("utf-8")
    flags = set(re.findall(r"(?<![\w/-])--swarm-[a-z-]+", text))
    variables = set(re.findall(r"\bSWARM_[A-Z_]+", text)) - DAEMON_VARIABLES - {"SWARM_NODE_ADDR"}  # of `cluster env`
    keys = (
        set(re.findall(r"`(swarm_[a-z_]+)[`{]", text))
        - METRICS
        - {
            "swarm_images",
            "swarm_sample_images",
            "swarm_engine",
            "swarm_host",
            "swarm_node_image",
        }
    )
    return flags | variables | keys


def test_every_option_is_documented() -> None:
    declared = {option.flag for option in options.DECLARATIONS}
    assert declared <= words_about_options(CHECKOUT / "docs/reference/options.md")


def test_every_variable_of_the_daemon_is_documented() -> None:
    assert "SWARM_ENGINE_SOCKET" in DAEMON_VARIABLES
    pages = (CHECKOUT / "docs/swarmd/install.md", CHECKOUT / "docs/swarmd/updates.md")
    documented = {code.content for page in pages for code in inline(page, "code_inline")}
    assert documented >= DAEMON_VARIABLES


@pytest.mark.parametrize("path", DOCUMENTS, ids=name_in_tests)
def test_every_documented_option_exists(path: Path) -> None:
    declared = {word for each in options.DECLARATIONS for word in (each.flag, each.variable, each.key)}
    assert words_about_options(path) <= declared | {LOGIN_VARIABLE}


# Names -------------------------------------------------------------------------------------------------------


def test_the_faults_of_the_table_exist() -> None:
    found = [call.partition("(")[0] for path in DOCUMENTS for call in first_column(path, "`swarm.`")]
    assert "kill" in found
    missing = [name for name in found if not hasattr(FaultMethods, name)]
    assert not missing


@pytest.mark.parametrize("path", DOCUMENTS, ids=name_in_tests)
def test_every_python_name_in_the_prose_exists(path: Path) -> None:
    """`swarm.x`, `run.x` and the like in inline code."""
    for code in inline(path, "code_inline"):
        for owner, name in re.findall(r"\b(swarm|run|ledger|watch|fault|web)\.(\w+)", code.content):
            if f"{owner}.{name}" in LABELS:
                continue
            assert name in names_of(owner), code.content


OWNERS = {
    "swarm": [Cluster, ExistingSwarm],
    "run": [LoadRun],
    "ledger": [Ledger, DnsLedger],
    "watch": [DnsWatch],
    "fault": [Fault],
    "web": [Service],
}
LABELS = {"swarm.readiness", "swarm.withdraw", "swarm.drain", "swarm.ingress", "swarm.early"}
"""Service labels, which look like attributes of `swarm`."""


@functools.cache
def names_of(owner: str) -> set[str]:
    """The attributes of the classes that the manual calls by this name."""
    return {name for cls in OWNERS[owner] for name in attribute_names(cls)}


def test_the_workflows_call_only_make_targets_that_exist() -> None:
    workflows = [yaml.safe_load(each.read_text()) for each in (CHECKOUT / ".github/workflows").glob("*.yml")]
    steps = [step for each in workflows for job in each["jobs"].values() for step in job.get("steps", ())]
    calls = [call for step in steps for call in re.findall(r"\bmake ([^&|;\n]*)", step.get("run", ""))]
    called = {word for call in calls for word in call.split() if re.fullmatch(r"[a-z][a-z-]*", word)}

    assert {"test", "weekly"} <= called <= TARGETS
