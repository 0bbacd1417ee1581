"""The hooks in real interpreters. In each program, every line is new, and a comment says what must be reported of it.

HOOK_PYTHONS may list further interpreters, separated by colons.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.release.changed_code import ChangedSource
from pytest_swarm.checks.release.steps.changed_code.coverage import FileChange, HookReports
from pytest_swarm.checks.release.steps.changed_code.traces import SERVING_PYTHONS, hook_files, hook_variables

pytestmark = pytest.mark.integration
PYTHONS = [sys.executable, *filter(None, os.environ.get("HOOK_PYTHONS", "").split(":"))]


class Program:
    def __init__(self, folder: Path, name: str, source: str, variables: tuple[str, ...] = ()) -> None:
        self.change = FileChange(ChangedSource(f"src/{name}", b"", source.encode()))
        self.folder, self.hooks = folder, folder / "hooks"
        (folder / name).write_text(source)
        for path, content in hook_files([self.change]).items():
            (self.hooks / path).parent.mkdir(parents=True, exist_ok=True)
            (self.hooks / path).write_bytes(content)
        self.environment = hook_variables([f"PATH={os.environ['PATH']}", "LANG=C.UTF-8", *variables], str(self.hooks))

    def start(self, *command: str) -> subprocess.Popen[str]:
        if not shutil.which(command[0]):
            pytest.skip(f"{command[0]} is not installed")
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen(command, cwd=self.folder, env=self.environment, text=True, **pipes)

    def run(self, *command: str) -> str:
        return self.start(*command).communicate(timeout=60)[0]

    @property
    def reports(self) -> HookReports:
        return HookReports({"web": (self.hooks / "report").read_text()})

    @property
    def is_complete(self) -> bool:
        return self.reports.is_complete("web", self.change.runtime, 1)

    def assert_as_commented(self, functions: dict[str, bool]) -> None:
        traced = self.change.traced(0, self.reports, "", str)
        source = self.change.source.new.decode().split("\n")
        said = {source[line.number - 1]: {True: "ran", False: "missed", None: ""}[line.ran] for line in traced.diff}
        assert said == {text: "".join(re.findall(r"(?:#|//) (ran|missed)$", text)) for text in said}
        assert {each.name: each.ran for each in traced.functions} == functions
        assert self.is_complete


PYTHON = '''\
import asyncio, functools, os, threading  # ran
@functools.lru_cache()  # ran
def price(  # ran
    cents,  # ran
):
    """A docstring."""
    # a comment
    if cents < 0:  # ran
        raise ValueError(  # missed
            "négative"  # missed
        )
    else:
        return [cents  # ran
                for _ in ()]  # ran
@functools.lru_cache()  # missed
def refund(): return 1  # missed
class Order:  # ran
    async def ship(self):  # ran
        def inner():  # missed
            return 2  # missed
        try:
            await asyncio.sleep(0)  # ran
        except OSError:  # missed
            print("never")  # missed
def in_child():  # ran
    os._exit(0)  # ran
os.fork() or in_child()  # ran
thread = threading.Thread(target=price, args=[1])  # ran
thread.start(), thread.join(), asyncio.run(Order().ship())  # ran
os.wait(), os.kill(os.getpid(), 9)  # ran
'''


@pytest.mark.parametrize("python", PYTHONS)
@pytest.mark.parametrize("arguments", [["shop.py"], ["-c", "import shop"]])
def test_python_reports_threads_and_forks_despite_a_kill(tmp_path, python, arguments):
    program = Program(tmp_path, "shop.py", PYTHON)

    assert program.run(python, *arguments) == ""
    program.assert_as_commented({"price": False, "refund": False, "ship": False, "inner": False, "in_child": True})


@pytest.mark.parametrize("python", PYTHONS)
def test_a_thread_that_python_has_not_traced_is_never_missed_silently(tmp_path, python):
    source = (
        "import _thread\nlock = _thread.allocate_lock()\ndef serve():\n    open(__file__).close()\n    lock.release()\n"
    )
    program = Program(
        tmp_path, "shop.py", f"{source}lock.acquire(), _thread.start_new_thread(serve, ()), lock.acquire()"
    )

    program.run(python, "shop.py")

    assert ((0, 4) in program.reports.ran) == program.is_complete


@pytest.mark.parametrize("python", PYTHONS)
def test_only_a_call_runs_a_function(tmp_path, python):
    source = """\
import inspect  # ran
def pay(cents: int, key=lambda: 1) -> int:  # missed
    return cents  # missed
def form():  # ran
    class Meta:  # ran
        fields = ()  # ran
inspect.signature(pay).parameters["key"].default(), form()  # ran
"""
    program = Program(tmp_path, "shop.py", source)

    assert program.run(python, "shop.py") == ""
    program.assert_as_commented({"pay": False, "form": True})


@pytest.mark.parametrize("loads_hook", [False, True])
def test_a_launcher_that_hides_the_hook_leaves_the_report_incomplete(tmp_path, loads_hook):
    program = Program(tmp_path, "shop.py", "print('shop')")
    (tmp_path / "lib").mkdir()
    chain = "import sys\ndel sys.path[0]\n"
    chain += "del sys.modules['sitecustomize']\nimport sitecustomize"
    (tmp_path / "lib/sitecustomize.py").write_text(chain if loads_hook else "")
    launcher = "import os, sys; os.environ['PYTHONPATH'] = 'lib:' + os.environ['PYTHONPATH']"

    assert program.run(sys.executable, "-c", f"{launcher}; os.execl(*[sys.executable] * 2, 'shop.py')") == "shop\n"
    assert program.is_complete is loads_hook


@pytest.mark.parametrize(("session", "pid", "is_complete"), [(1, 7, True), (1, 8, False), (8, 8, True)])
def test_a_server_without_the_hook_is_not_excused_by_an_earlier_process(tmp_path, session, pid, is_complete):
    """Only the process 7 has reported. The process 9 is the server's fork."""
    for outer, parent, inner in [(100, 99, pid), (101, 100, 9)]:
        process = tmp_path / f"proc/{outer}"
        (process / "root").mkdir(parents=True)
        (process / "root/.swarm-rollout").symlink_to(tmp_path)
        (process / "maps").write_text("r-xp /usr/bin/python3.14\n")
        (process / "status").write_text(f"PPid:\t{parent}\nNSpid:\t{outer}\t{inner}\nNSsid:\t99\t{session}\n")

    listed = subprocess.check_output(["sh", "-c", SERVING_PYTHONS.replace("/proc/", "proc/")], cwd=tmp_path, text=True)

    assert HookReports({"web": f"{listed}process\tpython\t7\tinf\n"}).is_complete("web", "python", 1) is is_complete


def test_the_own_sitecustomize_of_an_image_still_runs(tmp_path):
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib/sitecustomize.py").write_text("print('own')")
    program = Program(tmp_path, "shop.py", "print('shop')", (f"PYTHONPATH={tmp_path}/lib",))

    assert program.run(sys.executable, "shop.py") == "own\nshop\n"
    assert program.reports.ran == {(0, 1)}


def test_an_old_python_runs_untraced(tmp_path):
    program = Program(tmp_path, "shop.py", "print('shop')")
    as_before_3_8 = "import sys; sys.__dict__.pop('monitoring', 0); del sys.addaudithook; import sitecustomize, shop"

    assert program.run(sys.executable, "-Sc", as_before_3_8) == "shop\n"
    assert not program.is_complete


def test_an_isolated_python_is_silent(tmp_path):
    program = Program(tmp_path, "shop.py", "print('shop')")

    assert program.run(sys.executable, "-I", "shop.py") == "shop\n"
    assert not program.is_complete


@pytest.mark.parametrize(("name", "runtime"), [("a.py", sys.executable), ("a.rb", "ruby"), ("a.js", "node")])
def test_another_file_of_the_same_name_does_not_count(tmp_path, name, runtime):
    program = Program(tmp_path, name, "x = 1\n")
    (tmp_path / name).write_text("x = 2\n")

    assert program.run(runtime, name) == ""
    assert program.is_complete
    assert not program.reports.loaded


RUBY = """\
class Shop  # ran
  def price(cents)  # ran
    # a comment
    if cents < 0  # ran
      raise ArgumentError,  # missed
        "négative"  # missed
    else
      list = [  # ran
        cents.abs,  # ran
      ]
      [].each do |each|  # ran
        puts each  # missed
      end
    end
  end

  def self.refund(  # missed
    order  # missed
  )
    order.undo  # missed
  end
  def short; 1; end  # missed
  define_method(:ship) do  # ran
    exit!(0)  # ran
  end
  LATER = -> { 2 }  # missed
end
Thread.new(1, &Shop.new.method(:price)).join  # ran
Shop.new.ship unless fork  # ran
Process.wait && Process.kill(9, Process.pid)  # ran
"""


@pytest.mark.parametrize("arguments", [["shop.rb"], ["-e", "require './shop'"]])
def test_ruby_reports_threads_and_forks_despite_a_kill(tmp_path, arguments):
    program = Program(tmp_path, "shop.rb", RUBY, ("RUBYOPT=-Eutf-8",))

    assert program.run("ruby", *arguments) == ""
    blocks = {"define_method(*) do *": True, "LATER = -> { * } *": False}
    program.assert_as_commented({"price": False, "refund": False, "short": False, **blocks})


JAVASCRIPT = """\
const note = "é😀";  // ran
async function price(cents) {  // ran
  /* a comment
   */
  await new Promise((resolve) => setImmediate(resolve));  // ran
  if (cents < 0) {  // ran
    throw new Error(  // missed
      "negative");  // missed
  } else if (cents) {  // ran
    [].map((each) => each);  // ran
  }
}
const refund = () => 1;  // missed
class Order {  // ran
  ship() {  // missed
    return 2;  // missed
  }
}
class Cart {
  total = 0;  // missed
  add() { return 3; }  // missed
}
process.on("SIGUSR2", () => {  // ran
  price(1).then(process.exit);  // ran
});
setTimeout(Date, 60000), console.log("ready");  // ran
"""


@pytest.mark.parametrize("name", ["shop.js", "shop.mjs"])
def test_node_reports_when_that_is_due_and_at_its_exit(tmp_path, name):
    program = Program(tmp_path, name, JAVASCRIPT)
    with program.start("node", name) as process:
        assert process.stdout.readline() == "ready\n"
        assert not program.is_complete
        (program.hooks / "round").write_text("1")
        while not program.is_complete and process.poll() is None:
            time.sleep(0.01)
        assert (0, 1) in program.reports.ran
        assert (0, 6) not in program.reports.ran
        process.send_signal(12)

    handler = "process.on(*, () => { *"
    program.assert_as_commented({"price": False, "refund": False, "ship": False, "class Cart {": False, handler: True})


def test_a_call_that_passes_a_callback_has_run(tmp_path):
    source = """\
function total() {  // ran
  return Promise.resolve().catch((error) => {  // ran
    console.error(error);  // missed
  });
}
total().catch((failure) => {
  console.error(failure);  // missed
});
"""
    program = Program(tmp_path, "shop.js", source)

    assert program.run("node", "shop.js") == ""
    callbacks = {"return ...": False, "total().catch((failure) => {": False}
    program.assert_as_commented({"total": True, **callbacks})


def test_a_source_that_node_transpiles_as_it_loads_is_not_reported(tmp_path):
    program = Program(tmp_path, "shop.js", "console.log(1);\n")
    loader = "require.extensions['.js'] = (m, file) => m._compile('\\n\\nconsole.log(1);', file); require('./shop')"

    assert program.run("node", "-e", loader) == "1\n"
    assert program.is_complete
    assert not program.reports.loaded
