"""Reports every obstacle that a stack's files show in one error, before anything is built or deployed."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import shutil
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.cluster.compose.capacity import Capacity
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.incomplete import PLACEHOLDER, read_incomplete
from pytest_swarm.cluster.compose.obstacles import Obstacles, Relative, Text, distinct
from pytest_swarm.cluster.compose.payloads import KINDS
from pytest_swarm.cluster.compose.plan import StackPlan
from pytest_swarm.cluster.compose.provisioning import image_sources
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import BadStack, Body, note
from pytest_swarm.cluster.images.building import Build
from pytest_swarm.cluster.images.platforms import inspect_image
from pytest_swarm.cluster.images.services import has_image
from pytest_swarm.runtime.host.folders import scratch_folder
from pytest_swarm.stack.changes import binds_of
from pytest_swarm.stack.forecast import downtime_caveats, entrance_caveats
from pytest_swarm.stack.members import planned_members
from pytest_swarm.stack.preparation import with_new_images
from pytest_swarm.stack.release_plan import ReleaseRequest, main_service
from pytest_swarm.stack.roles import Roles, roles_of
from pytest_swarm.stack.selected import selection_files
from pytest_swarm.stack.version_plans import Planner

if TYPE_CHECKING:
    import docker


def capacity_of(host: docker.DockerClient, nodes: int, managers: int, *, has_entrance: bool = False) -> Capacity:
    info = host.info()
    return Capacity(nodes, managers, info["NCPU"], info["MemTotal"], has_entrance)


@dataclasses.dataclass(frozen=True, kw_only=True)
class Preflight(Planner):
    """What is known about a deploy besides its files. It needs no running cluster."""

    host: docker.DockerClient
    progress: Callable[[str], None]
    announce: Callable[[Text], None]
    provided: Collection[str] = ()
    """The images that the nodes already have."""
    request: ReleaseRequest = dataclasses.field(default_factory=ReleaseRequest)
    has_commands: bool = False
    pulls: bool = True
    accepted_downtime: Collection[str] = ()
    """The services of the budget key `downtime`."""

    @contextlib.contextmanager
    def completing_errors(self, files: Sequence[Path], selection: Selection) -> Iterator[None]:
        """If the block fails because the files lack variables or env files, report the other obstacles too."""
        try:
            yield
        except Obstacles:
            raise
        except BadStack:
            with scratch_folder() as folder:
                lacking, merged = read_incomplete([*files, *selection_files(selection, folder)], self.progress)
            if not lacking:
                raise
            if merged:
                self.check(merged, known=lacking)
            raise Obstacles.of(lacking) from None

    def check_exports(self, old: Merged, new: Merged) -> None:
        """As `check`, for a git ref and the working tree, which are always built."""
        for text in note("the old version gets these files from the working tree: {}", _lend_files(old, new)):
            self.announce(text)
        self.check(old, new, rebuilds=True)

    def check(
        self, old: Merged, new: Merged | None = None, *, known: Sequence[str] = (), rebuilds: bool = False
    ) -> None:
        """Raise Obstacles, or else pull the missing images and announce the caveats."""
        plans = self.plan(old, new)
        plan = plans.old
        final = plans.final
        needs, _ = with_new_images(plans.needs, self.request, plan)
        absent = self._absent_images(needs)
        versions = [(old, plan), (new or old, final)]
        built = {_image_of(own, name) for merged, own in versions for name in _built_services(merged, own)}
        to_pull = {tag: image for tag, image in absent.items() if tag not in built}
        missing = [Relative(text, own.folder) for own in (final, plan) for text in own.missing]
        obstacles: list[Text] = [*known, *missing, *self._unknown_service(plan)]
        obstacles += _missing_dockerfiles(new or old, final, built if rebuilds else absent)
        if known:  # a path with a missing variable may well exist
            obstacles = [text for text in obstacles if PLACEHOLDER not in str(text)]
        unpulled = [image.replace(PLACEHOLDER, "...") if known else image for image in to_pull.values()]
        obstacles += _invalid_images(unpulled)
        doubts: list[Text] = []
        if obstacles:  # a pull may take minutes
            template = "the local engine lacks {}: build what it cannot pull, or run `docker login`"
            doubts += note(template, unpulled)
        elif self.pulls:
            obstacles += self._pull(needs, to_pull)
        caveats = self._unused_contents(old, new or old)
        self._conclude(final, _built_services(new or old, final), obstacles, [*doubts, needs.hint], [*caveats])

    def _conclude(
        self, final: StackPlan, built: Collection[str], obstacles: list[Text], doubts: list[Text], caveats: list[Text]
    ) -> None:
        """Add what the roles of the services show. The `doubts` are shown only together with an obstacle."""
        images = self._image_settings(final)
        bodies = final.configuration["services"]
        roles = roles_of(planned_members(final), bodies, images, built)
        caveats += [final.stand_ins, *final.caveats, *downtime_caveats(final, roles, images, self.accepted_downtime)]
        # An image that is not built yet may turn out to be a store, and a mount may have the application's code.
        are_roles_known = images.keys() == bodies.keys() and not built and not final.mounts
        (obstacles if are_roles_known else doubts).extend(self._ambiguous_service(roles))
        is_closed = not self.capacity.has_entrance and not any(body.get("ports") for body in bodies.values())
        (caveats if is_closed else doubts).extend(entrance_caveats(final, roles, self.request.service))
        if obstacles:
            raise Obstacles.of(obstacles, [*doubts, *caveats]) from None
        for caveat in distinct(caveats):
            self.announce(caveat)

    def _absent_images(self, plan: StackPlan) -> dict[str, str]:
        def is_present(tag: str) -> bool:
            names = plan.images[tag], *plan.other_names.get(tag, ())
            return tag in self.provided or any(has_image(self.host, name) for name in names)

        return {tag: image for tag, image in plan.images.items() if not is_present(tag)}

    def _pull(self, plan: StackPlan, images: Mapping[str, str]) -> Iterator[Text]:
        try:
            image_sources(self.host, dataclasses.replace(plan, images=images, hint=""), self.progress)
        except BadStack as error:
            yield error.args[0]

    def _image_settings(self, plan: StackPlan) -> dict[str, Body]:
        names = {service: plan.images[body["image"]] for service, body in plan.configuration["services"].items()}
        present = {key: inspect_image(self.host, name) for key, name in names.items() if has_image(self.host, name)}
        return {service: image.attrs.get("Config") or {} for service, image in present.items()}

    def _unknown_service(self, plan: StackPlan) -> Iterator[Text]:
        try:
            if self.request.service:
                main_service(self.request, planned_members(plan), (), "")
        except BadStack as error:
            yield error.args[0]

    def _ambiguous_service(self, roles: Roles) -> Iterator[Text]:
        try:
            if self.has_commands and not self.request.service:
                roles.command_service()
        except BadStack as error:
            yield error.args[0]

    def _unused_contents(self, *versions: Merged) -> list[str]:
        sections = [merged.configuration.get(kind) or {} for merged in versions for kind in KINDS]
        used = {name for section in sections for key, entry in section.items() for name in (key, entry.get("name"))}
        given = {name for contents in self.given.values() for name in contents}
        return note("no service uses a secret or config called {}", sorted(given - used), " or ")


def _image_of(plan: StackPlan, service: str) -> str:
    return str(plan.configuration["services"][service]["image"])


def _built_services(merged: Merged, plan: StackPlan) -> list[str]:
    """A worker often names the image that another service builds."""
    bodies = merged.configuration["services"]
    built = {_image_of(plan, name) for name, body in bodies.items() if "build" in body}
    return [name for name in bodies if _image_of(plan, name) in built]


def _missing_dockerfiles(merged: Merged, plan: StackPlan, to_build: Collection[str]) -> Iterator[str]:
    for name, body in merged.configuration["services"].items():
        build = body.get("build")
        if build is not None and "dockerfile_inline" not in build and _image_of(plan, name) in to_build:
            file = Build(Path(build.get("context", merged.folder)), build.get("dockerfile") or "Dockerfile").file
            if file.is_absolute() and not os.path.isfile(file):  # otherwise the context is a URL
                shown = os.path.relpath(file, merged.folder)
                yield f"there is no {shown}, which {name} is built from: correct its `build:`"


def _invalid_images(images: Collection[str]) -> list[str]:
    incomplete = [
        image for image in images if image.startswith(("/", ":")) or image.endswith((":", "/")) or "//" in image
    ]
    return note("these names of images are incomplete: {}; export their variables", incomplete)


def _lend_files(old: Merged, new: Merged) -> list[str]:
    """Copy the files that the ref's export needs and lacks, such as the uncommitted secret of a second Compose file."""
    paths = [entry.get("file") for kind in KINDS for entry in (old.configuration.get(kind) or {}).values()]
    paths += [bind.get("source") for body in old.configuration["services"].values() for bind in binds_of(body)]
    exports = Path(os.path.commonpath([old.folder, new.folder])).resolve()
    lent = []
    for path in map(Path, filter(None, paths)):
        name = os.path.relpath(path, old.folder)
        if not os.path.lexists(path) and path.resolve().is_relative_to(exports) and os.path.isfile(new.folder / name):
            path.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(new.folder / name, path)
            lent.append(name)
    return lent
