"""Creates an isolated Compose project with both versions of a stack."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from pytest_swarm.analysis.audits.release.release import SameCode
from pytest_swarm.checks.release.stages.compose import isolation
from pytest_swarm.checks.release.stages.compose.containers import Template
from pytest_swarm.checks.release.stages.compose.engine import ComposeEngine
from pytest_swarm.checks.release.stages.compose.files import File, Files, SeparateCopy
from pytest_swarm.checks.release.stages.compose.images import Images
from pytest_swarm.checks.release.stages.compose.obstacles import require_no_obstacles
from pytest_swarm.checks.release.stages.compose.relay_image import relay_image
from pytest_swarm.cluster.compose.compose_files import Merged, find_file, resolve
from pytest_swarm.cluster.compose.translation import Body, note
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.secret_values import values_in_file
from pytest_swarm.stack.members import declared_members
from pytest_swarm.stack.release_plan import Member, NoChange, ReleaseRequest, new_images
from pytest_swarm.stack.same_code import ServiceVersion, same_code

RELAY = "swarm-rollout-relay"
_NEW = "--new"


@dataclasses.dataclass(frozen=True)
class ComposeProject:
    """The templates of a project. `old` has every service before the release, and `new` the changed and added ones."""

    old: Mapping[str, Template]
    new: Mapping[str, Template]
    members: Mapping[str, Member]
    """The services, with their images from before the release."""
    before: Merged
    after: Merged
    relay: str
    """The ID of the relay's container, which has not started."""
    confidential: set[str] = dataclasses.field(repr=False)
    notes: Sequence[str] = ()
    separate: Sequence[SeparateCopy] = ()
    same_code: tuple[SameCode, ...] = ()
    runner: Sequence[Template] = ()
    """The old and the new version of a service that only runs tests. It is not in `members`."""

    def newest(self, service: str) -> Template:
        return self.new.get(service) or self.old[service]


@dataclasses.dataclass(frozen=True)
class _Service:
    body: Body
    files: Sequence[File]
    aliases: Sequence[str]


def create_project(
    engine: ComposeEngine, paths: Sequence[Path], request: ReleaseRequest, progress: Progress, runner: str = ""
) -> ComposeProject:
    """Create the containers of both versions. Raises BadStack before creating any, unless Docker Compose fails."""
    before = resolve([find_file(path) for path in paths], progress, needs_dotenv=True)
    after = resolve([find_file(path) for path in request.to], progress, needs_dotenv=True) if request.to else before
    require_no_obstacles([before, after])
    source = Images(engine, progress)
    old_images = source.of_version(before, after, request)
    images = old_images if after is before else source.of_version(after, before, request)
    members = {**declared_members(after, images), **declared_members(before, old_images)}
    images = images | new_images(request, declared_members(after, images))
    source.require(before, old_images)
    source.require(after, images)
    files = Files(before.folder)
    old = dict(_services(before, old_images, files, engine))
    new = dict(_services(after, images, files, engine))
    members.pop(runner, None)
    runners = {runner + end: services.pop(runner) for end, services in (("", old), (_NEW, new)) if runner in services}
    removed = note(
        "the new file lacks {}, which keeps running, as after `docker compose up`", [*old.keys() - new.keys()]
    )
    new = {name: service for name, service in new.items() if service != old.get(name)}
    changes = {name: (_version(old[name]), _version(service)) for name, service in new.items() if name in old}
    if not new and not request.migrate:
        raise NoChange("the release changes no service: name another image, Compose file or git ref")
    bodies = {name: service.body for name, service in old.items()}
    bodies |= {name + _NEW: service.body for name, service in new.items()}
    bodies |= {name: service.body for name, service in runners.items()}
    networks = sorted({network for body in bodies.values() for network in body["networks"]})
    relay = {"image": relay_image(engine.client, progress), "command": ["sleep", "86400"], "networks": networks}
    bodies[RELAY] = isolation.isolated(relay, files.volumes(), engine.labels)
    content = files.archive()
    containers = engine.create(isolation.project(bodies, engine.labels), progress)
    if content:
        engine.client.api.put_archive(containers[RELAY], "/", content)

    def template(name: str, service: _Service, is_new: bool | None) -> Template:
        container = containers[name + _NEW if is_new else name]
        image = service.body["image"]
        return Template(engine, name, image, container, is_new=is_new, aliases=service.aliases, files=service.files)

    notes = [*isolation.differences(before.model), *isolation.differences(after.model), *files.notes, *removed]
    notes += [*source.notes, *filter(None, [before.hint, after.hint])]
    return ComposeProject(
        old={name: template(name, service, False if name in new else None) for name, service in old.items()},
        new={name: template(name, service, True) for name, service in new.items()},
        runner=[template(runner, service, name != runner) for name, service in runners.items()],
        members=members,
        before=_without(runner, before),
        after=_without(runner, after),
        relay=containers[RELAY],
        separate=files.separate,
        same_code=same_code(engine.client.api, engine.labels, changes),
        confidential={value for merged in (before, after) for value in _confidential(merged)},
        notes=list(dict.fromkeys(notes)),
    )


def _without(service: str, merged: Merged) -> Merged:
    model, configuration = (
        {**document, "services": {name: body for name, body in document["services"].items() if name != service}}
        for document in (merged.model, merged.configuration)
    )
    return dataclasses.replace(merged, model=model, configuration=configuration)


def _services(
    merged: Merged, images: Mapping[str, str], files: Files, engine: ComposeEngine
) -> Iterator[tuple[str, _Service]]:
    declared = merged.model["services"]
    for name, body in declared.items():
        volumes, own = files.of_service(name, body, merged)
        isolated = isolation.isolated(
            {**body, "image": images[name]}, volumes, engine.labels, [file.path for file in own]
        )
        yield name, _Service(isolated, own, isolation.aliases_of(name, declared))


def _version(service: _Service) -> ServiceVersion:
    mounts = {volume["target"]: volume.get("source") for volume in service.body["volumes"]}
    settings = dataclasses.replace(service, body={**service.body, "image": ""})
    return ServiceVersion(service.body["image"], settings, mounts | {file.path: file for file in service.files})


def _confidential(merged: Merged) -> Iterator[str]:
    yield from merged.confidential
    used = {entry["source"] for body in merged.model["services"].values() for entry in body.get("secrets") or ()}
    for secret in (merged.configuration["secrets"][name] for name in used):
        yield from values_in_file(
            str(secret["content"]).encode() if "content" in secret else Path(secret["file"]).read_bytes()
        )
