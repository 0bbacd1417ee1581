"""No literal and no comment of a changed file reaches a report."""

import pytest

from pytest_swarm.analysis.audits.release.changed_code import ChangedSource, TracedFile
from pytest_swarm.checks.release.steps.changed_code.coverage import FileChange, HookReports
from tests.unit.pytest_swarm.checks.release.steps.changed_code.traced_stack import compare_without_git


@pytest.fixture(autouse=True)
def without_git(monkeypatch):
    compare_without_git(monkeypatch)


LONG = "a\nb\nc\nd\notter\ne\nf\ng\nh\n"
"""A hunk around its middle has neither quote."""
SOURCES = {
    "a.py": [
        'PASSWORD = os.environ.get("PASSWORD", "otter")',
        'KEY: str = "otter"',
        "KEY = rb'otter'",
        'AUTH = ("shop", "a \\" otter")',
        "URL = f\"otter{host!r}otter{f'otter'}\"",
        "x = y  # it is otter",
        f'KEY = """{LONG}"""',
        f"def f():\n    '''{LONG}'''",
        'KEY = "a\\\notter"',
        "\ufeffKEY = 'otter'\r",
    ],
    "A.java": [
        f'class A {{ String k = """\n{LONG}"""; }}',
        f"class A {{ /* {LONG} */ }}",
        'class A { String k = "otter"; }',
    ],
    "a.kt": [f'val k = """{LONG}"""', 'val k = "${x}otter" // otter'],
    "a.go": [f"var k = `{LONG}`", 'var k = "otter" // otter'],
    "a.php": [
        f"<?php $k = <<<TEXT\n{LONG}TEXT;",
        f"<?php $k = '{LONG}';",
        '<?php $k = "{$x} otter"; # otter',
        "<p>otter</p>",
    ],
    "a.cs": ['var k = "otter";'],
    "a.rb": [
        f"KEY = <<~TEXT\n{LONG}TEXT",
        f"f(<<A, <<-'B')\nx\nA\n{LONG}B",
        "KEYS = %w[a otter] + [%q(otter), %(otter), :otter, /otter/, `otter`]",
        "f \"#{x}otter\", password: 'otter' # otter",
        "out << ' otter ' << data",
        f"KEYS = %i[\n{LONG}]",
        f'warn <<~";;;"\n{LONG};;;',
        f"x\n=begin\n{LONG}=end",
        f"x\n__END__\n{LONG}",
    ],
    "a.js": [
        f"const key = `${{x}}{LONG}`;",
        f"x; /* {LONG} */",
        "const a = /[\"']otter/, b = 'otter'; // otter",
        'const a = {"otter": `${f(`otter`)}otter`};',
        "keys.filter(key => /^otter$/.test(key));",
        "const a = <p>Don't</p>, b = 'otter';",
    ],
}


def traced(path: str, old: str, new: str, report: str = "") -> TracedFile:
    return FileChange(ChangedSource(path, old.encode(), new.encode())).traced(0, HookReports({"web": report}), "", str)


@pytest.mark.parametrize(("path", "source"), [(path, source) for path in SOURCES for source in SOURCES[path]])
def test_neither_version_shows_its_secret(path, source):
    shown = traced(path, f"{source}\n", f"{source}\n".replace("otter", "heron"))

    assert {"+", "-"} <= {line.sign for line in shown.diff}
    assert "otter" not in repr(shown)
    assert "heron" not in repr(shown)


def test_the_code_stays():
    shown = traced("a.py", "", 'if pin == 482913:\n    token = sign(user, "a b")\n')

    assert [line.text for line in shown.diff if line.sign == "+"] == ["if pin == *:", "    token = sign(user, *)"]


def test_a_function_is_not_named_after_a_string():
    shown = traced("a.js", "", 'on["otter"] = () => go();\n', "loaded\t0\nline\t0\t1\t1\t1\ton.otter\n")

    assert [each.name for each in shown.functions] == ["on[*] = () => go();"]
