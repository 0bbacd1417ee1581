"""Compares the files that the two versions write in their containers."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from pytest_swarm.analysis.audits.release.observations import UNSHARED, Aspect, Example, Subject, Weight, failure
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.files.container_files import ContainerFiles
from pytest_swarm.checks.release.observers.observer import ObservedStack, SweepObserver
from pytest_swarm.checks.release.stages.swarm.containers import containers_of
from pytest_swarm.checks.release.stages.swarm.site import Scene
from swarm_loadgen.masking import Mask


class FilesObserver(SweepObserver):
    def __init__(self, stack: ObservedStack) -> None:
        super().__init__(stack)
        self.old = ContainerFiles({})
        """The files of the control, which the update deletes."""

    @contextlib.contextmanager
    def during(self, scene: Scene) -> Iterator[None]:
        if scene.state not in (State.OLD, State.NEW):
            yield
            return
        stack = self._stack
        changes = stack.release.changes
        files = ContainerFiles({name: containers_of(stack.cluster, [changes[name].service.id]) for name in changes})
        files.begin()
        yield
        if stack.why_untested(scene.state):
            return
        files.end()
        if scene.state is State.OLD:
            self.old = files
            return
        for folder, service in files.folders_beyond(self.old).items():
            text = Mask.of(stack.cluster.confidential).redact(f"writes files in {folder}, which is in no volume")
            example = Example(text, version="new")
            stack.table.append(failure(State.NEW, Subject(Aspect.FILE, service), UNSHARED, example, Weight.HINT))
