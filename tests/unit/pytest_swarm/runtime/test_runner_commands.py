"""A command's output may quote a log, which a CI runner must not execute."""

import io

from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.host.entry_point import CommandError, run_command
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.styles import RunnerCommand, Styled

LOG = "it logged\n  ::error::a\r::error::b ##[error]c"
HARMLESS = "it logged\n  : :error::a\ufffd::error::b ## [error]c\n"


def test_the_console_passes_only_its_own_commands(capsys):
    console = Console(Progress(None))

    console.result([LOG, Styled(LOG), RunnerCommand("::error::own")])
    console.note(LOG)

    assert capsys.readouterr() == (f"{HARMLESS}{HARMLESS}::error::own\n", HARMLESS)


def test_a_progress_line_is_no_command():
    stream = io.StringIO()

    Progress(stream).note(LOG)

    assert stream.getvalue() == f"swarm: {HARMLESS}"


def test_the_notes_of_an_error_are_no_commands(capsys):
    def run():
        error = CommandError("failed")
        error.add_note(LOG)
        raise error

    run_command(run, Progress(None))

    assert capsys.readouterr().err == f"failed\n{HARMLESS}"
