"""Creates an isolated Compose project with both versions of a stack."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.confidential import values_in_file
from pytest_swarm.host.engine_client import engine_errors
from pytest_swarm.images.services import has_image
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.skew.compose import isolation
from pytest_swarm.skew.compose.containers import Template
from pytest_swarm.skew.compose.engine import Engine
from pytest_swarm.skew.compose.files import File, Files
from pytest_swarm.skew.compose.relay_image import relay_image
from pytest_swarm.stack.builds import built_images
from pytest_swarm.stack.compose_files import Merged, find_file, resolve
from pytest_swarm.stack.members import member_of
from pytest_swarm.stack.plan import is_one_shot
from pytest_swarm.stack.release_plan import Member, ReleaseRequest, new_images
from pytest_swarm.stack.translation import BadStack, Body, note

RELAY = "swarm-rollout-relay"
_NEW = "--new"


@dataclasses.dataclass(frozen=True)
class Project:
    """`old` has every service before the release, and `new` those that it changes or adds."""

    old: Mapping[str, Template]
    new: Mapping[str, Template]
    members: Mapping[str, Member]
    """With the images before the release."""
    before: Merged
    after: Merged
    relay: str
    """The ID of its container, which has not started."""
    confidential: set[str] = dataclasses.field(repr=False)
    notes: Sequence[str] = ()
    separate: Mapping[str, Sequence[str]] = dataclasses.field(default_factory=dict)
    """The writable folders of which each version has its own copy, by service."""


@dataclasses.dataclass(frozen=True)
class _Service:
    body: Body
    files: Sequence[File]
    aliases: Sequence[str]


def create_project(engine: Engine, paths: Sequence[Path], request: ReleaseRequest, progress: Progress) -> Project:
    """Raises BadStack before anything is created, unless Docker Compose itself fails."""
    before = resolve([find_file(each) for each in paths], progress)
    after = resolve([find_file(each) for each in request.to], progress) if request.to else before
    for name, body in (each for merged in (before, after) for each in _declared(merged).items()):
        isolation.require_isolation(name, body)
    old_images = _images(engine, before, progress, has_other_version=after is not before)
    images = old_images if after is before else _images(engine, after, progress, has_other_version=True)
    members = {**_members(after, images), **_members(before, old_images)}
    images = images | new_images(request, _members(after, images))
    _pull_missing(engine, [*old_images.values(), *images.values()], before.hint or after.hint, progress)
    files = Files(before.folder)
    old, new = (dict(_services(*each, files, engine)) for each in ((before, old_images), (after, images)))
    removed = note(
        "the new file lacks {}, which keeps running, as after `docker compose up`", [*old.keys() - new.keys()]
    )
    new = {name: each for name, each in new.items() if each != old.get(name)}
    covered = [line for name in new if name in old for line in _covered_code(name, old[name], new[name], files, engine)]
    if not new and not request.migrate:
        raise BadStack("the release changes no service: name another image, Compose file or git ref")
    bodies = {name: each.body for name, each in old.items()} | {name + _NEW: each.body for name, each in new.items()}
    networks = sorted({network for body in bodies.values() for network in body["networks"]})
    relay = {"image": relay_image(engine.client, progress), "command": ["sleep", "86400"], "networks": networks}
    bodies[RELAY] = isolation.isolated(relay, files.volumes(), engine.labels)
    content = files.archive()
    containers = engine.create(isolation.project(bodies, engine.labels), progress)
    if content:
        engine.client.api.put_archive(containers[RELAY], "/", content)

    def template(name: str, service: _Service, is_new: bool | None) -> Template:
        container = containers[name + _NEW * bool(is_new)]
        return Template(engine, name, service.body["image"], container, is_new, service.aliases, service.files)

    return Project(
        old={name: template(name, each, False if name in new else None) for name, each in old.items()},
        new={name: template(name, each, True) for name, each in new.items()},
        members=members,
        before=before,
        after=after,
        relay=containers[RELAY],
        separate=files.separate,
        confidential={value for merged in (before, after) for value in _confidential(merged)},
        notes=[
            *dict.fromkeys(
                [
                    *isolation.differences(before.model),
                    *isolation.differences(after.model),
                    *files.notes,
                    *removed,
                    *covered,
                ]
            )
        ],
    )


def _declared(merged: Merged) -> Mapping[str, Body]:
    if not (services := merged.model.get("services")):
        raise BadStack("the Compose file has no services")
    return dict(services)


def _images(engine: Engine, merged: Merged, progress: Progress, *, has_other_version: bool) -> dict[str, str]:
    """With two Compose files, a local image cannot be told from the other version's, so each is built."""
    names = {name: body.get("image") or f"{merged.project}-{name}" for name, body in _declared(merged).items()}
    wanted = [name for name in names if has_other_version or not has_image(engine.client, names[name])]
    return names | built_images(merged, wanted, engine.client, engine.environment, progress)


def _pull_missing(engine: Engine, images: Sequence[str], hint: str, progress: Progress) -> None:
    for image in (each for each in dict.fromkeys(images) if not has_image(engine.client, each)):
        progress(f"pulling {image}")
        try:
            engine.client.images.pull(image)
        except engine_errors() as error:
            problem = f"the engine lacks the image {image}, and cannot pull it: build or load it ({one_line(error)})"
            raise BadStack("; ".join(filter(None, [problem, hint]))) from None


def _members(merged: Merged, images: Mapping[str, str]) -> dict[str, Member]:
    bodies: Mapping[str, Any] = merged.configuration["services"]
    return {
        name: member_of(
            {**body, "image": images[name]}, is_one_shot(body, name in merged.awaited), merged.depends_on[name]
        )
        for name, body in bodies.items()
    }


def _services(
    merged: Merged, images: Mapping[str, str], files: Files, engine: Engine
) -> Iterator[tuple[str, _Service]]:
    declared = _declared(merged)
    for name, body in declared.items():
        volumes, own = files.of_service(name, body, merged)
        isolated = isolation.isolated(
            {**body, "image": images[name]}, volumes, engine.labels, [each.path for each in own]
        )
        yield name, _Service(isolated, own, isolation.aliases_of(name, declared))


def _covered_code(name: str, old: _Service, new: _Service, files: Files, engine: Engine) -> Iterator[str]:
    """Yield a note if a mount may hide the code of both images. Raises BadStack if it certainly does."""
    if old.body["image"] == new.body["image"]:
        return
    folder = new.body.get("working_dir") or engine.client.api.inspect_image(new.body["image"])["Config"].get(
        "WorkingDir"
    )
    source = files.source_at(new.body["volumes"], folder) if folder else None
    if source is not None and source == files.source_at(old.body["volumes"], folder):
        if any(source.glob("*compose*.y*ml")) or (source / "Dockerfile").exists():
            problem = f"service {name} mounts {source} over {folder}, so both images would run the same code"
            raise BadStack(f"{problem}: remove the mount in a second Compose file, or use --from")
        yield f"{name} mounts {source} over {folder}: if that is its code, both versions run the same"


def _confidential(merged: Merged) -> Iterator[str]:
    yield from merged.confidential
    used = {each["source"] for body in _declared(merged).values() for each in body.get("secrets") or ()}
    for secret in (merged.configuration["secrets"][name] for name in used):
        yield from values_in_file(
            str(secret["content"]).encode() if "content" in secret else Path(secret["file"]).read_bytes()
        )
