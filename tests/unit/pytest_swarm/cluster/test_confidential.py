"""Secrets in a service's command line are masked in its output."""

from __future__ import annotations

import pytest

from pytest_swarm.cluster.confidential import OutputFilter


@pytest.mark.parametrize(
    "script",
    [
        "PGPASSWORD=tulipgarden psql -f schema.sql",
        "migrate --password tulipgarden; seed",
        "migrate --password='tulipgarden'&& seed",
        "su app -c 'migrate --password tulipgarden'",
        "echo it's; migrate --password tulipgarden",
    ],
)
def test_a_secret_inside_a_shell_command_is_masked(script: str) -> None:
    redact = OutputFilter({"TaskTemplate": {"ContainerSpec": {"Args": ["sh", "-c", script]}}}, ())

    assert redact("migrate rejected tulipgarden") == "migrate rejected *"


@pytest.mark.parametrize("key", ["Args", "Healthcheck"])
@pytest.mark.parametrize(
    ("script", "shown"),
    [
        ("redis-cli -a Xk29vLq8mZ4p ping && python3 web.py", "redis-cli -a * ping && python3 web.py"),
        ("redis-cli -a tulipgarden ping", "redis-cli -a * ping"),
        ("sshpass -p 'tulip garden' ssh db", "sshpass -p '*' ssh db"),
        ("mysqladmin ping -h db -ptulip", "mysqladmin ping -h db *"),
        ("curl -u ann:tulip http://web:8080/up", "curl -u * http://web:8080/up"),
        ("rabbitmqctl add_user app Winter-Lake-26", "rabbitmqctl add_user app *"),
        ("serve --login=hunter2 -password tulip", "serve --login=* -password *"),
        ("serve -k 'p@ss.w0rd!'", "serve -k '*'"),
    ],
)
def test_a_secret_argument_needs_no_secret_name(script: str, shown: str, key: str) -> None:
    container = {"Args": ["sh", "-c", script], "Healthcheck": {"Test": ["CMD-SHELL", script]}}
    redact = OutputFilter({"TaskTemplate": {"ContainerSpec": {key: container[key]}}}, ())

    assert redact(script) == shown


@pytest.mark.parametrize(
    "script",
    [
        "gunicorn shop.wsgi:application -w 4 -b 0.0.0.0:8000 -k uvicorn.workers.UvicornWorker --timeout=120",
        "mkdir -p logs tmp/pids && exec bundle exec puma -p 3000 -e production -C config/puma.rb",
        "java -Xmx512m -XX:+UseG1GC -Dserver.port=8080 -jar /app/shop-0.0.1-SNAPSHOT.jar",
        "wait-for db:5432 -t 120s -- python3 -u -m http.server ${PORT:-8000}",
        "WEB_CONCURRENCY=4 serve -port 8080 -p $PORT -a 127.0.0.1 --drain 500ms",
        "nginx -g 'daemon off;'",
    ],
)
def test_an_ordinary_command_stays_readable(script: str) -> None:
    redact = OutputFilter({"TaskTemplate": {"ContainerSpec": {"Args": ["sh", "-c", script]}}}, ())

    assert redact(script) == script
