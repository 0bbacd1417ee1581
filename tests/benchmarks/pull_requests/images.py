"""Builds the stacks' base images from Debian and PyPI, without a registry. Needs root and apt-get."""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.benchmarks.releases import debian
from tests.benchmarks.releases.programs import run

DEBIAN_PACKAGES = {
    "nginx": ("nginx",),
    "redis": ("redis-server",),
    "postgres": ("postgresql-15", "tzdata"),
    "python": ("python3", "tzdata"),
    "node": ("nodejs", "node-express", "node-pg", "node-redis", "node-winston"),
    "rabbitmq": ("rabbitmq-server",),
    "ruby": ("ruby", "puma", "ruby-sinatra", "ruby-erubi", "ruby-activerecord", "ruby-pg", "ruby-sidekiq", "tzdata"),
    "rails": (
        *("ruby", "puma", "ruby-railties", "ruby-activerecord", "ruby-activejob", "ruby-bcrypt", "ruby-bootsnap"),
        *("ruby-delayed-job-active-record", "ruby-mysql2", "ruby-dalli", "ruby-redis", "tzdata"),
    ),
    "php": (
        *(f"php8.2-{name}" for name in ("cli", "fpm", "mysql", "redis", "intl", "mbstring", "xml")),
        *("php-laravel-framework", "libfcgi-bin", "tzdata"),
    ),
    "mariadb": ("mariadb-server-core", "mariadb-client"),
    "memcached": ("memcached",),
    "caddy": ("caddy",),
    "haproxy": ("haproxy",),
    "nats": ("nats-server",),
    "mosquitto": ("mosquitto",),
}
PYTHON_PACKAGES = (
    *("django==5.2.*", "gunicorn==23.*", "celery[redis]==5.5.*"),
    *("psycopg2-binary==2.9.*", "whitenoise==6.*", "async-timeout"),
)
_LAST_IMAGES = {"shop": "pr-java-activemq:1", "support": "pr-support-python:3"}
"""Each of these stacks has a script of its own, which builds this image last."""


def missing(stack: Path) -> dict[str, str]:
    """Return the base images that a stack names and the engine lacks, by their program."""
    text = "".join(file.read_text() for file in (stack / "compose.yml", *stack.rglob("Dockerfile")))
    named = {name: image for name in DEBIAN_PACKAGES if (image := f"pr-{name}:1") in text}
    named |= {name: image for name, image in _LAST_IMAGES.items() if image in text}
    return {name: image for name, image in named.items() if not exists(image)}


def exists(image: str) -> bool:
    return bool(run("docker", "images", "--quiet", image).strip())


def build(name: str, image: str, python_packages: Sequence[str] = PYTHON_PACKAGES) -> None:
    if name in _LAST_IMAGES:
        run("bash", Path(__file__).with_name(name) / "images.sh")
        return
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        debian.unpack(("busybox", "dash", *DEBIAN_PACKAGES[name]), root, dependencies=True)
        if name == "python":
            options = ("--no-compile", "--python-version=3.11", "--only-binary=:all:", f"--target={root / 'pip'}")
            run(sys.executable, "-m", "pip", "install", *options, *python_packages)
        run("bash", Path(__file__).with_name("base.sh"), name, root, image)
