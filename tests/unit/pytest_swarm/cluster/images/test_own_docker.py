"""A user's own Docker is read from each usual layout, and an unusable source is reported in one line."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from docker.errors import ImageNotFound, NotFound

from pytest_swarm.cluster.images import own_docker
from pytest_swarm.cluster.images.node import layer_tags
from pytest_swarm.cluster.images.own_docker import OPTIONAL, REQUIRED, DockerPrograms, UnusableDocker, programs_from

AMD64 = b"\x7fELF\2\1".ljust(18, b"\0") + b"\x3e\0"
ARM64 = b"\x7fELF\2\1".ljust(18, b"\0") + b"\xb7\0"
PROGRAMS = {name: AMD64 + name.encode() for name in (*REQUIRED, *OPTIONAL)}
Files = Mapping[str, bytes | str]
"""The content of each file, or the target of a symbolic link."""


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def engine(image: bytes | None = None) -> Any:
    """An engine that has no image, or one with this archive as /usr/local/bin."""
    host = mock.Mock()
    host.version.return_value = {"Arch": "amd64"}
    host.images.get.side_effect = ImageNotFound("") if image is None else None
    host.containers.create.return_value.get_archive.return_value = ([image], {})
    return host


def packed(files: Files, prefix: str = "docker/") -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(prefix + name)
            if isinstance(content, str):
                member.type, member.linkname = tarfile.SYMTYPE, content
                archive.addfile(member)
            else:
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def as_archive(files: Files) -> tuple[str, Any]:
    Path("given").write_bytes(packed(files))
    return "given", engine()


def as_folder(files: Files, path: str = "given") -> tuple[str, Any]:
    Path(path).mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        if isinstance(content, str):
            Path(path, name).symlink_to(content)
        else:
            Path(path, name).write_bytes(content)
    return "given", engine()


def as_unpacked_archive(files: Files) -> tuple[str, Any]:
    return as_folder(files, "given/docker")


def as_image(files: Files) -> tuple[str, Any]:
    return "given", engine(packed(files, "bin/"))


def read(source: str, host: Any) -> tuple[DockerPrograms, list[str]]:
    notes: list[str] = []
    with programs_from(source, host, notes.append) as programs:
        return programs, notes


def problem(source: str, host: Any) -> str:
    with pytest.raises(UnusableDocker) as error:
        read(source, host)
    return str(error.value).removeprefix(f"the nodes cannot run Docker from {source}: ")


@pytest.mark.parametrize("layout", [as_archive, as_folder, as_unpacked_archive, as_image])
def test_each_layout_gives_the_known_programs_and_follows_links(layout: Callable[[Files], tuple[str, Any]]) -> None:
    source, host = layout({**PROGRAMS, "dockerd": "dockerd-dev", "dockerd-dev": PROGRAMS["dockerd"], "dind": b"x"})

    with programs_from(source, host, pytest.fail) as programs:
        found = {name: path.read_bytes() for name, path in programs.files.items()}

    assert found == {f"usr/local/bin/{name}": content for name, content in PROGRAMS.items()}
    assert not any(path.exists() for path in programs.files.values())


def test_only_the_last_layer_depends_on_the_programs_and_only_on_their_content() -> None:
    from_image, _ = read(*as_image(PROGRAMS))
    from_folder, _ = read(*as_folder(PROGRAMS))
    patched, _ = read(*as_folder({"runc": AMD64 + b"patched"}))

    tags = [layer_tags(engine(), programs=each) for each in (from_image, from_folder, patched, None)]

    assert tags[0] == tags[1]
    assert len({each.node for each in tags}) == 3
    assert len({each.dependencies for each in tags}) == 1


def test_a_missing_optional_program_is_noted() -> None:
    programs, notes = read(*as_folder({name: PROGRAMS[name] for name in REQUIRED}))

    assert len(programs.files) == len(REQUIRED)
    assert notes == ["given lacks docker and docker-init, so the nodes use Debian's"]


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"dockerd": AMD64, "docker-proxy": AMD64}, "it lacks containerd, containerd-shim-runc-v2, runc; add "),
        ({"README": b""}, "it lacks dockerd, "),
        ({**PROGRAMS, "runc": ARM64}, "runc is for arm64; use the programs for linux/amd64"),
        ({**PROGRAMS, "docker": b"\xcf\xfa\xed\xfe"}, "docker is not a Linux program; "),
        ({**PROGRAMS, "../../x": b""}, "the path 'docker/../../x' leaves the archive; "),
        ({**PROGRAMS, "runc": "/bin/sh"}, "'docker/runc' is neither a file nor a link to one beside it; "),
        ({**PROGRAMS, "runc": "runc"}, "'docker/runc' is neither a file nor a link to one beside it; "),
    ],
)
def test_unusable_programs_are_refused(files: Files, message: str) -> None:
    assert problem(*as_archive(files)).startswith(message)


@pytest.mark.parametrize("content", [b"", b"<html>Not Found</html>", packed(PROGRAMS)[:-60]], ids=range(3))
def test_an_unreadable_archive_is_refused(content: bytes) -> None:
    Path("given").write_bytes(content)

    assert problem("given", engine()).startswith("it is not a readable tar archive (")


def test_a_huge_file_is_refused_by_its_header() -> None:
    member = tarfile.TarInfo("docker/dockerd")
    member.size = own_docker.MAX_BYTES + 1
    Path("given").write_bytes(member.tobuf())

    assert problem("given", engine()).startswith("it has over 2 GiB or 10,000 files; ")


def test_too_many_files_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(own_docker, "MAX_MEMBERS", 3)

    assert problem(*as_archive(PROGRAMS)).startswith("it has over 2 GiB or 3 files; ")


def test_an_absent_source_is_refused() -> None:
    assert problem("docker:29-dind", engine()).endswith("for an image, run docker pull")
    assert problem("./docker.tgz", engine()) == "there is no such folder or archive; correct the path"


def test_an_image_without_the_folder_is_refused_and_leaves_no_container() -> None:
    source, host = as_image({})
    container = host.containers.create.return_value
    container.get_archive.side_effect = NotFound("")

    assert problem(source, host).startswith("it has no /usr/local/bin; ")
    container.remove.assert_called_once_with(force=True, v=True)
