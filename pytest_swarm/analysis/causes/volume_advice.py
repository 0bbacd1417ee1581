"""The advice for a task that found an empty volume. Pure."""

from __future__ import annotations

from pytest_swarm.analysis.causes.advice_context import AdviceContext
from pytest_swarm.analysis.causes.fixes import Advice
from pytest_swarm.analysis.volumes import ONE_HOST


def for_empty_volume(context: AdviceContext) -> Advice:
    name = context.facts.name
    volumes = context.facts.empty_volumes[:1]
    observed = [
        f"Each node has its own volume {new.name}: on {new.node}, {name} lacks the files that it has on {new.origin}."
        for new in volumes
    ]
    advice = (
        f"Pin {name} to one node, with the constraint `{ONE_HOST}`, or use storage that the nodes share. A label pins "
        "it only if one node has that label, and the test gives a file's labels to several."
    )
    if any(volume.is_shared for volume in volumes):
        advice = (
            f"That volume is local only in the test, so pin {name} in a second Compose file for the test, with the "
            f"constraint `{ONE_HOST}`."
        )
    return " ".join([*observed, advice]), []
