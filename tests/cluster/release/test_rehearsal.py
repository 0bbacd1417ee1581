"""The rehearsal of Debian's nginx, PHP-FPM and uWSGI, which speak streamed HTTP, FastCGI and the uwsgi protocol."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pytest_swarm.cluster.images.debian_base import stream_root_file_system
from pytest_swarm.cluster.images.services import has_image, import_error

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.shutdown_check, pytest.mark.timeout(900)]

IMAGE = "swarm-rollout-test-protocols:1"
FILES = {
    "nginx.conf": """
        daemon off; error_log stderr; events {}
        http { access_log off; server {
            listen 8080;
            location = / { return 200 ok; }
            location /download { limit_rate 4k; sendfile_max_chunk 1k; alias /app/download; }
            location /php { include /etc/nginx/fastcgi_params; fastcgi_param SCRIPT_FILENAME /app/slow.php;
                            fastcgi_pass php:9000; }
            location /python { include /etc/nginx/uwsgi_params; uwsgi_pass python:3031; }
        } }
    """,
    "download": "x" * 8000,
    "fpm.conf": "[global]\nerror_log = /tmp/log\nprocess_control_timeout = 8s\n"
    "[www]\nuser = nobody\ngroup = nogroup\nlisten = 0.0.0.0:9000\npm = static\npm.max_children = 8\n",
    "slow.php": '<?php usleep(800000); echo "done";',
    "slow.py": "import time\ndef application(_, start):\n    time.sleep(0.8)\n"
    "    start('200 OK', [('Content-Length', '4')])\n    return [b'done']\n",
}
UWSGI = "uwsgi_python3 --master --processes 8 --socket :3031 --wsgi-file /app/slow.py --disable-logging"
SERVERS = {
    "nginx": ("nginx -c /app/nginx.conf", "SIGQUIT"),
    "php": ("sh -c 'exec /usr/sbin/php-fpm[0-9]* --nodaemonize --fpm-config /app/fpm.conf'", "SIGQUIT"),
    "python": (f"{UWSGI} --hook-master-start 'unix_signal:15 gracefully_kill_them_all'", "SIGTERM"),
}
LOCUSTFILE = """
from locust import HttpUser, constant, task

class Visitor(HttpUser):
    wait_time = constant(0.5)

    @task
    def download(self):
        with self.client.get("/download", stream=True, catch_response=True) as response:
            if sum(map(len, response.iter_content(500))) != 8000:
                response.failure("the download is incomplete")

    @task
    def php(self):
        self.client.get("/php")

    @task
    def python(self):
        self.client.get("/python")
"""


@pytest.fixture(autouse=True)
def project(swarm_host, tmp_path: Path, monkeypatch) -> None:
    if not has_image(swarm_host, IMAGE):
        archive = stream_root_file_system(["nginx", "php-fpm", "uwsgi-core", "uwsgi-plugin-python3"], lambda _: None)
        repository, _, tag = IMAGE.partition(":")
        assert not import_error(swarm_host.api.import_image_from_data(archive, repository=repository, tag=tag))
    (tmp_path / "app").mkdir()
    for name, text in FILES.items():
        (tmp_path / "app" / name).write_text(text)
    (tmp_path / "locustfile.py").write_text(LOCUSTFILE)
    monkeypatch.chdir(tmp_path)


def compose_file(version: str, stop_signal: str | None = None) -> str:
    services = {
        name: {
            "image": IMAGE,
            "command": command,
            "environment": {"VERSION": version},
            "stop_signal": stop_signal or graceful_signal,
            "volumes": ["./app:/app:ro"],
            "deploy": {"update_config": {"order": "start-first"}, "labels": {"swarm.drain-timeout": "3s"}},
        }
        for name, (command, graceful_signal) in SERVERS.items()
    }
    services["nginx"] |= {"ports": ["8080:8080"], "depends_on": ["php", "python"]}
    file = Path(f"{version}.yml")
    file.write_text(json.dumps({"services": services}))
    return file.name


# The update's own losses are not the subject.
@pytest.mark.loss_budget(lost="any")
@pytest.mark.parametrize(
    ("stop_signal", "outcome"),
    [(None, "passed"), pytest.param("SIGKILL", "abandons", marks=pytest.mark.loss_budget(abandoned="any"))],
)
def test_a_graceful_stop_passes_and_sigkill_fails(swarm, load, stop_signal, outcome):
    stack = swarm.deploy_stack(compose_file("old"))

    with load(stack, locustfile="locustfile.py", users=3) as run:
        stack.release(to=compose_file("new", stop_signal))

    rehearsed = run.result.audits.rehearsal.services
    assert {each.service: each.outcome for each in rehearsed} == dict.fromkeys(SERVERS, outcome), rehearsed
    assert {each.service for each in rehearsed if each.speaks_http} == {"nginx"}
    assert {"old-back-ends", "new-back-ends"} <= set(run.result.audits.sweeps.states)
