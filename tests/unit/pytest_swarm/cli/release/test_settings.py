"""The settings of a repository, and how the command line overrides them."""

from pathlib import Path

import pytest

from pytest_swarm.cli.main import _parser, main
from pytest_swarm.cli.release.settings import apply_settings

OWN, SHARED = Path("swarm-rollout.toml"), Path("pyproject.toml")
SETTINGS = """
files = ["a.yml", "b.yml"]
from = "origin/main"
run = "pytest"
visit = ["/a", "/b"]
status-only = true
insecure = false
start-timeout = "1m"
combinations = ["old", "new"]
report-dir = "out"
accept.address.assets."/assets/*.js" = "on the CDN"
"""


@pytest.fixture(autouse=True)
def _in_a_repository(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def parsed(line):
    args = _parser().parse_args(line.split())
    apply_settings(args, args.skew_parser, line.split())
    return args


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize(("file", "header"), [(OWN, ""), (SHARED, "[tool.swarm-rollout]")])
def test_settings_equal_their_options(file, header, encoding):
    options = "--from origin/main --run pytest --visit /a --visit /b --status-only --start-timeout 1m"
    expected = vars(parsed(f"skew a.yml b.yml {options} --combinations old,new --report-dir out"))
    file.write_text(header + SETTINGS, encoding, newline="\r\n")
    differing = {key for key, value in vars(parsed("skew")).items() if value != expected[key]}
    assert differing == {"accept", "dialect", "skew_parser"}


def test_the_command_line_wins_over_lists_and_alternatives_and_with_a_default():
    OWN.write_text(SETTINGS)
    args = parsed("skew c.yml --image shop:2 --visit /c --report-dir swarm-report")
    assert (args.files, args.from_ref, args.visit, args.tests) == ([Path("c.yml")], None, ["/c"], "pytest")
    assert args.report_dir == Path("swarm-report")
    assert parsed("skew --no-settings").tests is None


@pytest.mark.parametrize(
    "text",
    [
        "run = " + "[" * 5000,
        "start-timeout = " + "9" * 5000,
        "start-timeout = 0x" + "f" * 5000,
        "a" + ".a" * 1100 + "=1",
    ],
    ids=["nested", "long", "hexadecimal", "dotted"],
)
def test_odd_settings_are_a_usage_error(text):
    OWN.write_text(text)
    SHARED.write_text("\n" * 100_000)
    assert main(["skew"]) == 2


def test_check_takes_only_the_accepted_problems():
    OWN.write_text(SETTINGS)
    args = parsed("check --visit /")
    assert (args.from_ref, [each.reason for each in args.accept]) == (None, ["on the CDN"])


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "name the new version"),
        (b'start_timeout = "1m"', "unknown key 'start_timeout': did you mean 'start-timeout'?"),
        (b"help = true", "unknown key"),
        (b'explore = "yes"', "write explore = true"),
        (b'run = ["pytest"]', 'write run = "COMMAND"'),
        (b"files = [1]", 'write files = ["FILE"]'),
        (b'rerun-time = "soon"', "rerun-time: expected a duration"),
        (b'skew-method = "reply"', "did you mean 'replay'?"),
        (b"run = pytest", "not valid TOML"),
        (b'run = "\xe9"', "save the file as UTF-8"),
        ('run = "pytest"'.encode("utf-16"), "save the file as UTF-8"),
        (b"[tool.swarm-rollout]", "remove the table header"),
        (b'accept = ["address"]', "the lines that the verdict prints"),
        (b'accept.adress.test.a = "x"', "did you mean 'address'?"),
        (b'accept.address.test.a = " "', "needs a reason"),
        (b'accept.address.route."/a" = "x"', "needs a method, a route and a status"),
    ],
)
def test_a_mistake_is_a_usage_error_of_one_line(content, message, capsys):
    OWN.write_bytes(content)
    assert main(["skew"]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line


def test_pyproject_matters_only_if_it_has_settings(capsys):
    OWN.write_text(SETTINGS)
    SHARED.write_text('dependencies = ["pytest-swarm-rollout"')
    assert parsed("skew").tests == "pytest"
    SHARED.write_text("[tool.swarm-rollout]\nexplore = true")
    assert main(["skew"]) == 2
    assert "into one of them" in capsys.readouterr().err


def test_an_error_reaches_the_junit_file_of_the_settings():
    OWN.write_text('junitxml = "out.xml"')
    assert main(["skew"]) == 2
    assert "<error" in Path("out.xml").read_text()
