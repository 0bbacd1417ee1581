"""Which task ran on which node, and how it ended."""

import math

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.analysis.task_spans import TaskSpan, spans_of

NAMES = {"id1": "n1", "id2": "n2"}


def test_a_span_has_its_node_and_its_ending() -> None:
    transitions = [
        Transition(0.0, "old", 1, "", "pending", "running"),
        Transition(1.0, "old", 1, "id1", "running", "running"),
        Transition(1.0, "crash", 2, "id1", "running", "running"),
        Transition(2.0, "crash", 2, "id1", "failed", "shutdown"),
        Transition(3.0, "old", 1, "id1", "running", "shutdown"),
        Transition(4.0, "old", 1, "id1", "shutdown", "shutdown"),
        Transition(5.0, "never", 1, "id2", "rejected", "shutdown"),
        Transition(6.0, "global", 0, "unknown", "running", "running"),
    ]

    assert list(spans_of("web", transitions, NAMES, [])) == [
        TaskSpan("n1", "web.1.old", 1.0, 4.0, "stopped"),
        TaskSpan("n1", "web.2.crash", 1.0, 2.0, "exited"),
        TaskSpan("unknown", "web.global", 6.0, math.inf),
    ]


def test_a_task_ends_with_its_node_although_the_managers_still_list_it() -> None:
    kill = Operation("n2 killed", 5.0, 20.0, is_fault=True, killed=("n2",))
    transitions = [
        Transition(1.0, "victim", 1, "id2", "running", "running"),
        Transition(1.0, "elsewhere", 2, "id1", "running", "running"),
        Transition(25.0, "later", 1, "id2", "running", "running"),
    ]

    ends = [(span.finished, span.ending) for span in spans_of("web", transitions, NAMES, [kill])]

    assert ends == [(5.0, "died with its node"), (math.inf, ""), (math.inf, "")]
