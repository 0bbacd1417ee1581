"""`watch` around a production deploy: a bad release is undone, and neither a signal nor a failure of ours does harm."""

from __future__ import annotations

import contextlib
import http.server
import json
import os
import pty
import re
import signal
import socket
import subprocess
import sys
import threading
from pathlib import Path
from xml.etree import ElementTree

import psutil
import pytest

import pytest_swarm
import pytest_swarm.analysis.load_settings.settings
import pytest_swarm.load.generator
from pytest_swarm.cli.main import main
from pytest_swarm.load.launcher import ProcessLauncher
from tests.support.printed import unwrapped
from tests.support.until import wait_until

pytestmark = pytest.mark.integration

PAGE = {"Content-Type": "text/html"}
JSON = {"Content-Type": "application/json"}
SHOP = (200, PAGE, "<title>Shop</title>")
FAILURE = (500, PAGE, "failed")
COMMAND = "import sys, pytest_swarm.cli.main as c, pytest_swarm.watch.url_target as w; w._MEASURE_SECONDS = 0.5; "
# A shell starts its background jobs with SIGINT ignored, and their children inherit that.
COMMAND += "import signal as s; s.signal(s.SIGINT, s.default_int_handler); s.signal(s.SIGHUP, s.SIG_DFL); "
ON_A_TERMINAL = "import os; os.login_tty(0); "


@contextlib.contextmanager
def site(new=FAILURE, old=SHOP):
    """Yield the URL of a site that returns `new` while the file `new` exists; a callable decides each time."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        wbufsize = -1

        def do_GET(self):
            response = new if Path("new").exists() else old
            status, headers, body = response() if callable(response) else response
            self.send_response(status)
            for name, value in {**headers, "Content-Length": len(body)}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.handle_error = lambda *_: None
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()
            thread.join()


def arguments(url, deploy, *options):
    return ["watch", url, "--rate", "40", "--after", "500ms", *options, "--", "sh", "-c", deploy]


def the_run():
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    return run


def until_file(name):
    """A shell command that waits up to a minute for the file."""
    return f"for _ in $(seq 1200); do [ -e {name} ] && break; sleep 0.05; done"


@contextlib.contextmanager
def process_of(words, *, terminal=None):
    """Run the command in a session of its own, with its output in the file `output` or on a terminal."""
    Path("tmp").mkdir()
    environment = {"PYTHONPATH": str(Path(pytest_swarm.__file__).parents[1]), "TMPDIR": str(Path("tmp").resolve())}
    with Path("output").open("w") as output:
        process = subprocess.Popen(
            [sys.executable, "-c", f"{ON_A_TERMINAL if terminal else ''}{COMMAND}sys.exit(c.main())", *words],
            env={**os.environ, **environment},
            stdin=terminal or subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=not terminal,
        )
    try:
        yield process
    finally:
        Path("go-on").touch()
        try:
            process.wait(60)
        finally:
            process.kill()


@contextlib.contextmanager
def terminal_with(words):
    """Yield the process, and the keyboard of its terminal."""
    near, far = pty.openpty()
    with open(near, "r+b", buffering=0) as keyboard, process_of(words, terminal=far) as process:
        os.close(far)
        yield process, keyboard


def appears(name):
    wait_until(Path(name).exists, timeout_s=90)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (SHOP, (200, PAGE, "<title>We will be right back</title>")),
        pytest.param((200, JSON, '{"ok": true}'), (200, JSON, '{"ok": false}'), marks=pytest.mark.soak),
        pytest.param(SHOP, (303, {"Location": "/users/sign_in"}, ""), marks=pytest.mark.soak),
    ],
)
def test_a_loss_with_a_good_status_is_undone_while_the_deploy_runs(old, new, capfd):
    with site(new, old) as url:
        status = main(arguments(url, "touch new; sleep 60; touch too-late", "--undo", "rm new"))

    assert status == 1
    assert not Path("new").exists()
    assert not Path("too-late").exists()
    output, errors = capfd.readouterr()
    assert re.search(r"`sh` in [0-9.]+ s, then undone", output)
    assert "no response had shown a new version" not in unwrapped(output, errors)


def test_background_steps_of_a_finished_script_end_before_the_undo_but_services_stay():
    step = "(touch new; exec sleep 60) >/dev/null 2>&1 & echo $! > step"
    service = "setsid sleep 60 >/dev/null 2>&1 & echo $! > service"
    with site() as url:
        main(arguments(url, f"{service}; {step}", "--undo", "cat /proc/$(cat step)/cmdline > seen; rm new"))

    service = psutil.Process(int(Path("service").read_text()))
    assert service.status() != psutil.STATUS_ZOMBIE
    service.kill()
    assert Path("seen").read_text() == ""


def test_an_undo_before_any_new_version_gets_a_warning(capfd):
    responses = iter([FAILURE])
    with site(lambda: next(responses, SHOP)) as url:
        deploy = "trap 'sleep 1' TERM; touch new; sleep 60"
        main(arguments(url, deploy, "--undo", "echo rollout undo web", "--quiet", "--save", "main"))

    output, errors = capfd.readouterr()
    assert errors.startswith("warning: if the budget breaks before the deploy has replaced anything")
    assert "warning: no response had shown a new version before the undo" in errors
    assert "not saved: only a passing run becomes baseline main" in output, the_run()["findings"]
    assert not Path(".swarm/main.json").exists()


def test_quiet_keeps_what_changed_for_clients(capfd):
    with site((200, PAGE, "<title>Store</title>")) as url:
        assert main(arguments(url, "touch new; sleep 1", "--quiet")) == 0

    output, errors = capfd.readouterr()
    # On a busy machine, slower responses are a change too.
    assert "/ has another title" in unwrapped(errors).partition("warning: changed for clients: ")[2]
    assert "latency:" not in output
    assert all(line.startswith(("warning: ", "  ")) for line in errors.splitlines())


@pytest.fixture
def locust_pid(monkeypatch):
    """The deploy finds the load generator's process id in the file `locust`."""
    run_locust = ProcessLauncher._run_locust

    def noting(place, *words):
        run_locust(place, *words)
        Path("locust").write_text(str(place._locust.pid))

    monkeypatch.setattr(ProcessLauncher, "_run_locust", noting)


@pytest.mark.usefixtures("locust_pid")
def test_the_load_outlasts_a_stall_of_the_generator_after_the_undo(monkeypatch):
    stop_sending = pytest_swarm.load.generator.LoadGenerator.stop_sending
    states = []

    def noting(generator):
        states.append(psutil.Process(int(Path("locust").read_text())).status())
        stop_sending(generator)

    monkeypatch.setattr(pytest_swarm.load.generator.LoadGenerator, "stop_sending", noting)
    undo = "kill -STOP $(cat locust); rm new; (sleep 1; kill -CONT $(cat locust)) &"
    with site() as url:
        main(arguments(url, "touch new; sleep 60", "--undo", undo))

    (state,) = states
    assert state != psutil.STATUS_STOPPED
    assert [finding for finding in the_run()["findings"] if finding["severity"] == "invalid"] == []


def test_the_port_of_the_control_target_cannot_be_taken_while_it_starts(tmp_path):
    launcher = ProcessLauncher(tmp_path / "load", tmp_path, None)
    launcher.prepare({})
    try:
        host, port = launcher.start_control().split(":")
        with pytest.raises(OSError, match="in use"):
            socket.create_server((host, int(port))).close()
    finally:
        launcher.stop()


@pytest.mark.usefixtures("locust_pid")
@pytest.mark.parametrize(
    ("number", "reason"),
    [("KILL", "it was killed"), pytest.param("STOP", "recorded nothing for", marks=pytest.mark.soak)],
)
def test_a_failed_load_generator_is_reported_at_once_and_the_deploy_continues(number, reason, monkeypatch, capfd):
    monkeypatch.setattr(pytest_swarm.load.generator, "_SILENCE_SECONDS", 2.0)
    warned = "for _ in $(seq 600); do grep -q 'undo is off' /proc/$PPID/fd/2 && touch warned && break; sleep 0.1; done"
    options = ("--undo", "touch undone", "--loss-budget", "longest_gap=1s", "--timeout", "2s", "--junitxml", "junit")
    with site() as url:
        status = main(arguments(url, f"kill -{number} $(cat locust); {warned}", *options))

    assert status == 6
    assert Path("warned").exists()
    assert not Path("undone").exists()
    (violation,) = the_run()["violations"]
    assert reason in violation
    assert the_run()["sent"] > 0
    header, problem, _ = capfd.readouterr().out.split("\n\n", 2)
    assert header.startswith("INVALID ")
    assert reason in unwrapped(problem)
    assert ElementTree.parse("junit").find("testsuite/testcase/failure") is not None


@pytest.mark.soak
def test_a_deploy_that_outlasts_the_load_names_the_limit(monkeypatch, capfd):
    monkeypatch.setattr(pytest_swarm.analysis.load_settings.settings, "MAX_LOAD_SECONDS", 6.0)
    with site() as url:
        assert main(arguments(url, "sleep 8; touch done")) == 6

    assert Path("done").exists()
    output = unwrapped(capfd.readouterr().out)
    assert "load generator reached its time limit of 6 s" in output
    assert "--rate" not in output


def test_a_report_that_cannot_be_written_costs_neither_the_others_nor_the_status(capfd):
    Path("junit.xml").symlink_to("/dev/full")
    with site() as url:
        assert main(arguments(url, "exit 3", "--junitxml", "junit.xml")) == 3

    assert "junit.xml: No space left on device; free some disk space" in capfd.readouterr().err
    assert the_run()["sent"] > 0


def test_a_cancelled_job_forwards_each_signal_once_and_reports_before_the_deploy_has_ended():
    traps = "trap 'echo INT >> signals; touch new' INT; trap 'echo TERM >> signals' TERM"
    deploy = f"{traps}; touch begun; while [ ! -e go-on ]; do sleep 0.05; done"
    with site() as url, process_of(arguments(url, deploy, "-H", "X-Key: opensesame")) as process:
        appears("begun")
        assert [each for each in Path("tmp").rglob("*.json") if "opensesame" in each.read_text()] == []
        # As GitHub does.
        process.send_signal(signal.SIGINT)
        appears("new")
        wait_until(lambda: any('"status":500' in each.read_text() for each in Path().rglob("requests.jsonl")))
        os.killpg(process.pid, signal.SIGTERM)
        appears("swarm-report/report.html")

    assert process.returncode == 130
    assert Path("signals").read_text() == "INT\nTERM\n"
    assert re.search(r"and may be half done .* [1-9]\d* of \d+ lost so far", unwrapped(Path("output").read_text()))


def test_an_undo_outlives_a_cancelled_job():
    undo = f"touch undoing; {until_file('go-on')}; rm new"
    with site() as url, process_of(arguments(url, "touch new", "--undo", undo)) as process:
        appears("undoing")
        os.killpg(process.pid, signal.SIGINT)
        os.killpg(process.pid, signal.SIGTERM)
        appears("swarm-report/report.html")

    assert process.returncode == 130
    assert not Path("new").exists()
    assert Path("output").read_text().endswith("`touch` has finished\n")


def test_ctrl_c_reaches_the_deploy_once_and_the_load_shows_what_it_left_behind():
    # Short steps: a shell runs its trap only after the current one, which may have started just after the signal.
    deploy = f"trap 'echo INT >> signals; touch new' INT; read word; : > $word; {until_file('signals')}; sleep 0.3"
    with site() as url, terminal_with(arguments(url, deploy)) as (process, keyboard):
        keyboard.write(b"typed\n")
        appears("typed")
        keyboard.write(b"\x03")

    assert process.returncode == 130
    assert Path("signals").read_text() == "INT\n"
    assert the_run()["lost"] > 0


@pytest.mark.soak
def test_ctrl_c_ends_an_undo():
    options = ("--undo", "touch undoing; exec sleep 610")
    with site() as url, terminal_with(arguments(url, "touch new", *options)) as (process, keyboard):
        appears("undoing")
        keyboard.write(b"\x03")
        appears("swarm-report/report.html")
        process.wait(60)
        output = b""
        # One read returns at most 4 KiB, and a closed terminal raises EIO at the end.
        with contextlib.suppress(OSError):
            while chunk := keyboard.read(65536):
                output += chunk

    assert process.returncode == 130
    assert "`touch` was interrupted after " in unwrapped(output.decode())


@pytest.mark.parametrize("is_undoing", [pytest.param(False, marks=pytest.mark.soak), True])
def test_a_closed_terminal_leaves_a_report_and_no_files(is_undoing):
    waiting = f"touch begun; {until_file('go-on')}; rm new"
    words = ("touch new", "--undo", waiting) if is_undoing else (waiting,)
    with site() as url, terminal_with(arguments(url, *words)) as (process, keyboard):
        appears("begun")
        keyboard.close()
        # As the user's shell does.
        os.killpg(process.pid, signal.SIGHUP)
        appears("swarm-report/report.html")

    assert process.returncode == 130
    assert not Path("new").exists()
    assert list(Path("tmp").iterdir()) == []
