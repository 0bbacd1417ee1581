"""A load's container gets the installed distributions that its Locust file needs. A fake stands in for pip."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from pytest_swarm.cluster.images import packages
from pytest_swarm.load.project import site_packages
from pytest_swarm.load.project.distributions import installed_in
from pytest_swarm.load.project.remedies import Gaps, remedy_for
from pytest_swarm.load.project.site_packages import SitePackages, collect_packages

MACOS = "cp311-cp311-macosx_11_0_arm64"


def install(site: Path, name: str, *requirements: str, tag: str = "py3-none-any") -> Path:
    """Install the distribution `name` with the module `name_module`, and return the folder of its metadata."""
    info = site / f"{name}-1.dist-info"
    info.mkdir(parents=True)
    head = f"Name: {name}\nVersion: 1\nProvides-Extra: fast\nProvides-Extra: tests\n"
    (info / "METADATA").write_text(head + "".join(f"Requires-Dist: {line}\n" for line in requirements))
    (info / "WHEEL").write_text(f"Tag: {tag}\n")
    (info / "RECORD").write_text(f"{name}_module.py,,\n{info.name}/METADATA,,\n../../bin/{name},,\n")
    (site / f"{name}_module.py").touch()
    return info


def collect(site: Path, name: str, machine: str = "amd64") -> SitePackages:
    return collect_packages({name}, installed_in([site]), machine, print)


@pytest.fixture(autouse=True)
def downloads(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    requirements = []

    def pip(command: list[str], **_: object) -> None:
        requirements.append(command[-1])
        if command[-1] == "rare==1":
            raise packages.DownloadError("no wheel")
        target = next(word for word in command if word.startswith("--target="))
        install(Path(target.removeprefix("--target=")), command[-1].partition("=")[0])

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(packages, "_run", pip)
    monkeypatch.setattr(site_packages, "_failed_downloads", {})
    return requirements


def test_pure_packages_come_with_their_dependencies_and_need_no_index(tmp_path: Path, downloads: list[str]) -> None:
    install(tmp_path, "soup", "sieve", "locust", "parser; extra=='fast'", "gone; extra=='fast'", "cov; extra=='tests'")
    install(tmp_path, "sieve", "soup")
    for name in ("locust", "parser", "cov", "other"):
        install(tmp_path, name)

    files = collect(tmp_path, "soup_module").files

    assert {name for name in files if name.endswith(".py")} == {"soup_module.py", "sieve_module.py", "parser_module.py"}
    assert "soup-1.dist-info/METADATA" in files
    assert not downloads


def test_a_native_package_is_downloaded_once_for_another_platform(tmp_path: Path, downloads: list[str]) -> None:
    install(tmp_path, "native", tag="cp39-abi3-manylinux_2_34_x86_64")

    same, other, again = (collect(tmp_path, "native", machine) for machine in ("amd64", "arm64", "arm64"))

    assert same.files["native_module.py"].parent == tmp_path
    assert same.fingerprint() != other.fingerprint() == again.fingerprint()
    assert downloads == ["native==1"]


def test_a_dependency_of_only_the_container_s_platform_is_downloaded(tmp_path: Path) -> None:
    install(tmp_path, "soup", "backport; platform_machine == 's390x'")

    assert "backport_module.py" in collect(tmp_path, "soup", "s390x").files


def test_without_a_wheel_only_a_failed_import_is_an_error(tmp_path: Path, downloads: list[str]) -> None:
    install(tmp_path, "rare", tag=MACOS)
    collect(tmp_path, "rare")

    found = collect(tmp_path, "rare")

    assert "rare_module.py" in found.files
    assert "rare==1 needs a wheel" in remedy_for("ImportError: rare_module._c", Gaps(found.problems))
    assert not remedy_for("ValueError: rare_module", Gaps(found.problems))
    assert downloads == ["rare==1"]


def test_a_private_package_is_not_looked_up_in_an_index(tmp_path: Path, downloads: list[str]) -> None:
    (install(tmp_path, "ours", tag=MACOS) / "direct_url.json").write_text('{"url": "file:///ours"}')

    assert "from a path or URL" in collect(tmp_path, "ours").problems["ours_module"]
    assert not downloads


def test_the_cache_drops_old_wheels_that_are_not_in_use(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packages, "_WHEELS_KEPT", 1)
    old, recent = (packages.cached_wheel(name, "amd64", print) for name in ("old", "recent"))
    os.utime(old, (0, 0))

    new = packages.cached_wheel("new", "amd64", print)

    assert set(new.parent.iterdir()) == {recent, new}


@pytest.mark.parametrize(
    ("error", "remedy"),
    [
        ("ModuleNotFoundError: No module named 'faker'", "add `import faker`"),
        ("ModuleNotFoundError: No module named 'cgi'", "install a backport"),
        ("ModuleNotFoundError: No module named 'typo'", "install its package beside pytest"),
        ("KeyError: 'SHELL'", "did not inherit the variable SHELL"),
    ],
)
def test_each_gap_has_a_remedy(error: str, remedy: str) -> None:
    assert remedy in remedy_for(error, Gaps({}, {"faker"}, {"cgi"}, {"SHELL"}))
