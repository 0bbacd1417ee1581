"""Building service images with BuildKit or the legacy builder."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest
from docker.errors import BuildError

from pytest_swarm.cluster.images import built_tags
from pytest_swarm.cluster.images.legacy_builder import with_owned_workdirs
from pytest_swarm.cluster.images.services import (
    BadImage,
    Build,
    as_archives,
)
from pytest_swarm.runtime.host.folders import cache_directory
from tests.unit.pytest_swarm.cluster.images.fakes import FakeEngine, archives


@pytest.fixture
def engine() -> Any:
    return FakeEngine()


@pytest.mark.integration
def test_a_folder_is_built(engine: Any, tmp_path: Path) -> None:
    folder = tmp_path / "shop"
    folder.mkdir()
    (folder / "Dockerfile").write_text("FROM scratch\n")

    assert archives(engine, tmp_path, folder)["shop:1"].is_saved
    assert ("build", "Dockerfile") in engine.calls


@pytest.mark.integration
def test_dockerignore_is_matched_with_case(engine: Any, tmp_path: Path) -> None:
    (folder := tmp_path / "shop").mkdir()
    for name, text in {"Dockerfile": "FROM a", ".dockerignore": "STATUS\nD*\n.*", "status": "", "Draft": ""}.items():
        (folder / name).write_text(text)

    archives(engine, tmp_path, folder)

    assert ("build", ".dockerignore", "Dockerfile", "status") in engine.calls


def fake_docker(command: Path, script: str) -> None:
    command.write_text(f"#!/bin/sh\n{script}\n")
    command.chmod(0o755)


@pytest.fixture(autouse=True)
def docker_command(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The only `docker` on the path: one without buildx, unless a test writes another script."""
    command = tmp_path_factory.mktemp("bin") / "docker"
    monkeypatch.setenv("PATH", str(command.parent))
    monkeypatch.setenv("XDG_CACHE_HOME", str(command.parent))
    fake_docker(command, "echo 'ERROR: BuildKit is enabled but the buildx component is missing or broken.' >&2; exit 1")
    return command


@pytest.mark.integration
def test_build_options_reach_the_builder(engine: Any, tmp_path: Path) -> None:
    (tmp_path / "Slim").write_text("FROM scratch")

    archives(engine, tmp_path, Build(tmp_path, "Slim", {"A": "1"}, "small"))

    options = engine.build_options
    assert [options[each] for each in ("dockerfile", "buildargs", "target")] == ["Slim", {"A": "1"}, "small"]


@pytest.mark.integration
def test_buildkit_builds_wherever_it_is_available(engine: Any, tmp_path: Path, docker_command: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch")
    fake_docker(docker_command, 'while [ "$1" != --tag ]; do shift; done; printf %s "$2" >"$0.tag"')

    assert archives(engine, tmp_path, tmp_path)["shop:1"].is_saved
    assert engine.calls == []
    assert engine.removed == [docker_command.with_suffix(".tag").read_text()]


@pytest.mark.integration
def test_a_failure_of_buildkit_is_final(engine: Any, tmp_path: Path, docker_command: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch")
    output = "#4 0.1 fine\n#5 0.1 oops\n#5 ERROR: exit code: 3\nERROR: exit code: 3\n\nView build details\n"
    fake_docker(docker_command, f"printf '{output}' >&2; exit 1")

    with pytest.raises(BadImage, match=r"Dockerfile failed: ERROR: exit code: 3\n.* output ends:\n +oops$"):
        archives(engine, tmp_path, tmp_path)
    assert engine.calls == []


@pytest.mark.integration
@pytest.mark.parametrize(
    ("text", "feature"),
    [
        ("FROM a\nRUN <<EOF\nmake\nEOF", "the here-document in line 2"),
        ("FROM a\r\n\r\nrun true \\\r\n # why\r\n && cat <<-'END' >/x\r\nEND", "the here-document in line 3"),
        ('FROM a\nCOPY <<"A" /x\nA', "the here-document in line 2"),
        ("FROM a\nARG VERSION=1 TARGETOS", "TARGETOS in line 2"),
        ("FROM --platform=${BUILDPLATFORM} a", "BUILDPLATFORM in line 1"),
        ("FROM a\nADD https://git.test/shop.git#v1 /src", "the Git repository in line 2"),
        ("# syntax=shop/frontend:1\nFROM a", "the frontend shop/frontend:1"),
        ("FROM a\nVOLUME /data\nRUN seed", "RUN after VOLUME in line 3"),
    ],
)
def test_the_legacy_builder_gets_nothing_that_it_would_build_differently(
    engine: Any, tmp_path: Path, text: str, feature: str
) -> None:
    (tmp_path / "Dockerfile").write_text(text)

    with pytest.raises(BadImage, match=rf"needs BuildKit \({feature}\), and Docker's buildx plugin is missing: inst"):
        archives(engine, tmp_path, tmp_path)
    assert engine.calls == []


@pytest.mark.integration
@pytest.mark.parametrize(
    "text",
    [
        "# syntax=docker/dockerfile:1\nFROM a\n# RUN <<EOF\nRUN echo 'a <<b' $((1<<2)) && cat <<<word",
        "FROM a\nARG TARGETARCH\nARG TARGET_DIR\nWORKDIR /app\nUSER app\nVOLUME /data",
        "FROM a\nVOLUME /data\nUSER app\nFROM b\nRUN true\nUSER root\nWORKDIR /app",
    ],
)
def test_the_legacy_builder_gets_what_both_builders_build_alike(engine: Any, tmp_path: Path, text: str) -> None:
    (tmp_path / "Dockerfile").write_text(text)
    messages: list[str] = []

    as_archives({"shop:1": Build(tmp_path, args={"TARGETARCH": "amd64"})}, engine, tmp_path, messages.append)

    assert engine.calls == [("build", "Dockerfile")]
    assert "with the legacy builder instead of BuildKit" in messages[2]


@pytest.mark.integration
def test_the_legacy_builder_would_ignore_the_ignore_file_of_a_dockerfile(engine: Any, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM a")
    (tmp_path / "Dockerfile.dockerignore").touch()

    with pytest.raises(BadImage, match=r"needs BuildKit \(Dockerfile.dockerignore\)"):
        archives(engine, tmp_path, tmp_path)


@pytest.mark.integration
def test_missing_buildkit_is_reported_with_advice(engine: Any, tmp_path: Path, docker_command: Path) -> None:
    docker_command.unlink()
    (tmp_path / "Dockerfile").write_text("FROM scratch\nRUN --mount=type=cache,target=/x true\n")
    engine.build_fails = BuildError("the --mount option requires BuildKit. Refer to its manual", iter([]))

    with pytest.raises(BadImage, match=r"--mount option requires BuildKit\), and there is no docker command: install"):
        archives(engine, tmp_path, tmp_path)


def test_a_folder_without_a_dockerfile(engine: Any, tmp_path: Path) -> None:
    with pytest.raises(BadImage, match=r"there is no Dockerfile in /"):
        archives(engine, tmp_path, tmp_path)


@pytest.mark.integration
def test_the_legacy_builder_shows_the_output_of_the_failed_step(engine: Any, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch\n")
    lines = ["Step 1/2 : RUN a\n", "fine\n", "Step 2/2 : RUN b\n", " ---> Running in 1\n", "\x1b[91moops\n\x1b[0m"]
    engine.build_fails = BuildError("non-zero code: 3", ({"stream": line} for line in lines))

    with pytest.raises(BadImage, match=r"code: 3\n.* output ends:\n +oops$"):
        archives(engine, tmp_path, tmp_path / "Dockerfile")


@pytest.mark.integration
def test_a_build_that_fails(engine: Any, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM nowhere\n")
    engine.build_fails = BuildError("pull access denied\nfor nowhere", iter([]))
    with pytest.raises(BadImage, match=r"building .*/Dockerfile failed: pull access denied for nowhere"):
        archives(engine, tmp_path, tmp_path)


@pytest.mark.integration
@pytest.mark.parametrize(("reason", "builds"), [("failed to get digest sha256:50a1: open /x", 2), ("non-zero code", 1)])
def test_only_a_build_whose_cached_image_was_removed_is_repeated(
    engine: Any, tmp_path: Path, reason: str, builds: int
) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch\n")
    engine.build_fails = BuildError(reason, iter([]))

    with pytest.raises(BadImage):
        archives(engine, tmp_path, tmp_path)

    assert engine.calls == [("build", "Dockerfile")] * builds


@pytest.mark.integration
def test_a_failed_build_shows_no_secret(engine: Any, tmp_path: Path, docker_command: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch")
    (tmp_path / ".env").write_text("TENANT=otter-1")
    output = "#5 0.1 + use otter-1 token=otter\n#5 ERROR: 3\nERROR: login otter-2 failed\n"
    fake_docker(docker_command, f"printf '{output}' >&2; exit 1")

    with pytest.raises(BadImage, match=r"login \* failed\n.*\n +\+ use \* token=\*$"):
        archives(engine, tmp_path, Build(tmp_path, args={"INDEX": "https://ci:otter-2@index.test"}))


def test_only_tags_that_are_both_old_and_surplus_are_removed(engine: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(built_tags, "TAGS_KEPT", 2)
    tags = [built_tags.tag_for("shop", digest) for digest in "abc"]
    for tag in tags:
        built_tags.keep_as(tag, "shop:latest", engine)
    assert engine.removed == []
    for seconds, tag in enumerate(tags):
        os.utime(cache_directory() / "built-images" / tag, (seconds, seconds))

    built_tags.keep_as(tags[0], "shop:latest", engine)

    assert engine.removed == [tags[1]]


def test_a_workdir_after_a_user_is_created_with_that_owner() -> None:
    text = "ARG V\nFROM a\nUSER app\nWORKDIR /my app\nFROM b\nWORKDIR /b\nCOPY --from=0 /x /x\nRUN y --from=0 z"

    assert with_owned_workdirs(text).splitlines() == [
        *("ARG V", "FROM scratch AS swarm-rollout-empty", "WORKDIR /empty", "FROM a", "USER app"),
        *('COPY --from=swarm-rollout-empty --chown=app:0 ["/empty", "/my app"]', "WORKDIR /my app"),
        *("FROM b", "WORKDIR /b", "COPY --from=1 /x /x", "RUN y --from=0 z"),
    ]
