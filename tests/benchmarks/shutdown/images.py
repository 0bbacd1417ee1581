"""Builds each case's faulty and corrected image, and the base images that their Dockerfiles name."""

from __future__ import annotations

import functools
import shutil
from pathlib import Path

from tests.benchmarks.releases import images as shared
from tests.benchmarks.shutdown.cases import CASES, FOLDER, VARIANTS

BASES = FOLDER / "bases"
CONDA_PACKAGES = {
    "deno": ("deno=2.8.0",),
    "dotnet": ("dotnet-aspnetcore=8.0.15",),
    "dotnet-sdk": ("dotnet-sdk=8.0.408", "dotnet-aspnetcore=8.0.15", "openssl=3.6.5"),
    "go-sdk": ("go-nocgo=1.26.3",),
    "java-sdk": ("openjdk=21.0.10",),
}
DEBIAN_PACKAGES = {
    "haproxy": ("haproxy=2.6.12-1+deb12u4",),
    "php": ("php8.2-fpm=8.2.37-1~deb12u1", "nginx=1.22.1-9+deb12u12"),
    "ruby": ("puma=5.6.5-3+deb12u2", "unicorn=6.0.0-2+b4"),
}
TOMCAT_PACKAGES = ("libtomcat10-embed-java=10.1.60-1~deb12u1", "libtomcat10-java=10.1.60-1~deb12u1")
_UNUSED_IN_CONDA = ("lib/libicu*", "lib/jvm/lib/src.zip", "go/test")


def build() -> None:
    """Build the images whose inputs have changed."""
    bases = _build_bases()
    for case in CASES.values():
        for variant in VARIANTS:
            dockerfile = case.folder / f"{variant}.Dockerfile"
            used_bases = [fingerprint for image, fingerprint in bases.items() if image in dockerfile.read_text()]
            select_dockerfile = functools.partial(_select_dockerfile, dockerfile)
            shared._build(case.image(variant), case.folder, [variant, *used_bases], select_dockerfile)


def _build_bases() -> dict[str, str]:
    """Return the fingerprint of each base image."""
    shared.CACHE.mkdir(parents=True, exist_ok=True)
    root = shared._build(shared.BASE, shared.FOLDER / "bases/base", shared.DEBIAN_PACKAGES, shared._add_debian)
    bases = {shared.BASE: root, _base("python"): _build_python(root)}
    for name, packages in CONDA_PACKAGES.items():
        bases[_base(name)] = shared._build_server(_base(name), BASES / name, packages, root, _UNUSED_IN_CONDA)
    for name, packages in DEBIAN_PACKAGES.items():
        bases[_base(name)] = shared._build_debian(_base(name), BASES / name, packages, root, dependencies=True)
    java_sdk = bases[_base("java-sdk")]
    tomcat = _base("tomcat")
    bases[tomcat] = shared._build_debian(tomcat, BASES / "tomcat", TOMCAT_PACKAGES, java_sdk, dependencies=False)
    return bases


def _build_python(root: str) -> str:
    bases = shared.FOLDER / "bases"
    requirements = FOLDER / "requirements.txt"
    python = shared._build_server(
        shared.PYTHON, bases / "python", shared.PYTHON_PACKAGES, root, shared._UNUSED_BY_PYTHON
    )
    return shared._build(
        _base("python"),
        bases / "packages",
        [python, requirements.read_text()],
        lambda context: shared._link(shared._installed(requirements), context / "packages"),
    )


def _base(name: str) -> str:
    return f"shutdown-base:{name}"


def _select_dockerfile(dockerfile: Path, context: Path) -> None:
    shutil.copy(dockerfile, context / "Dockerfile")


if __name__ == "__main__":
    build()
