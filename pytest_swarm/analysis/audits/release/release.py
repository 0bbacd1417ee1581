"""What a release changed, and how its migrations ended. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated

from msgspec import Meta, Struct, field

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.audits.release.commits import ChangedFiles, Commits
from pytest_swarm.analysis.findings import Code, FindingKind, RunFinding, Severity


class ReleaseCode(FindingKind):
    """The findings about a release."""

    MIGRATION_NOT_RUN = (
        Severity.UNPROVEN,
        "the one-shot service {service} still has {image}, so the new version's migration did not run: {use.image} "
        "updates every service that runs the image, or name it with {use.update}",
    )
    ONE_SHOT_UNDECLARED = (
        Severity.UNPROVEN,
        "{service} was taken for a long-running service, but has exited, so it did not run before the update: let a "
        "service depend on it with the condition service_completed_successfully, or set deploy.mode to replicated-job",
    )
    MIGRATION_SKIPPED = (
        Severity.UNPROVEN,
        "the service {service} {reason}, so the migration did not run: pass its command with {use.migrate}",
    )
    NO_REPLICAS = (
        Severity.CAVEAT,
        "{service} has 0 replicas, so its new version did not run: if it is a migration, pass its command with "
        "{use.migrate}",
    )
    HELPER_FAILS = (
        Severity.CAVEAT,
        "{service} already failed before the release, so it was not judged (--without {service} leaves it out): {why}",
    )
    ONLY_HELPERS = (
        Severity.UNPROVEN,
        "the release changes only {services}, which already failed before it: let the old version of that start",
    )
    ONLY_ADDED = Severity.CAVEAT, "the release added {services}, and replaced no task of the measured service"
    CHANGES_NOT_RELEASED = Severity.UNPROVEN, "{reason}"
    ONLY_RESTARTED = (
        Severity.NOTE,
        "the release had no new version, and only replaced the tasks of {services}: version skew was not tested",
    )
    CODE_MOUNTED = (
        Severity.NOTE,
        "{service} mounts {mount} over code that both images share, so the mounted code ran instead of the image's",
    )
    NO_PAUSE = (
        Severity.NOTE,
        "the old version did not serve alone after the migration: remove {use.requests} and {use.duration} for that",
    )
    NOTHING_HELD = (
        Severity.CAVEAT,
        "{name.hold} mixed no versions of {services} under the load: that needs two replicas or more",
    )
    VOLUMES_NOT_SHARED = (
        Severity.CAVEAT,
        "the tasks of {services} need several nodes, which share no volumes; that can cause or hide failures: "
        "avoid max_replicas_per_node and host-mode ports",
    )
    SERVICE_LEFT_RUNNING = (
        Severity.NOTE,
        "the new version removes {services}, which kept running as after `docker stack deploy` without --prune: the "
        "release was not tested without that",
    )
    OLD_IMAGE_KEPT = (
        Severity.NOTE,
        "{service} still runs {image}: {use.image} updates every service that runs the image",
    )


class ReleasedService(Struct, frozen=True, forbid_unknown_fields=True):
    """A long-running service that the release changes or adds."""

    name: str
    old_image: Annotated[str | None, Meta(description="Null for a new service.")]
    new_image: Annotated[str, Meta(description="The same as `old_image` if only other settings change.")]
    has_exited: Annotated[bool, Meta(description="Whether it turned out to be a one-shot service.")] = False
    is_idle: Annotated[bool, Meta(description="Whether it has 0 replicas before and after the release.")] = False
    is_healthy: Annotated[
        bool | None, Meta(description="Whether the new version has passed its healthcheck; null if it has none.")
    ] = None
    was_reached: Annotated[
        bool | None, Meta(description="Whether the new version received a request; null if that was not observed.")
    ] = None

    def __str__(self) -> str:
        if self.old_image is None:
            return f"{self.name} is added with {self.new_image}"
        if self.old_image == self.new_image:
            return f"{self.name} is updated, and keeps the image {self.new_image}"
        return f"{self.name} is updated from {self.old_image} to {self.new_image}"


class MigrationRun(Struct, frozen=True, forbid_unknown_fields=True):
    """One run of a one-shot service or of the migration command."""

    service: str
    image: str
    is_command: Annotated[bool, Meta(description="Whether the migration command ran in place of the service's own.")]
    seconds: float
    failure: Annotated[str, Meta(description="Why it failed; empty if it succeeded.")] = ""
    log: Annotated[tuple[str, ...], Meta(description="The end of its log if it failed, with secrets masked.")] = ()
    lack_of_memory: Annotated[str, Meta(description="What shows that the kernel killed it for that.")] = ""


class KeptService(Struct, frozen=True, forbid_unknown_fields=True):
    """A service that keeps an image which the release replaces in another service."""

    name: str
    image: str
    is_one_shot: bool


class SameCode(Struct, frozen=True, forbid_unknown_fields=True):
    """A service whose new image does not change the code that runs."""

    service: str
    mount: Annotated[str, Meta(description="The mount that hides the new code; empty if the images are equal.")] = ""
    is_changed: Annotated[bool, Meta(description="False if both images have the same code below the mount.")] = True


class SkippedMigration(Struct, frozen=True, forbid_unknown_fields=True):
    """A service of the release that appears to be a migration, and did not run."""

    service: str
    reason: Annotated[str, Meta(description="Such as `has 0 replicas`.")]


class VersionNames(Struct, frozen=True, forbid_unknown_fields=True):
    """What the versions of `--from` are called, in place of the generated tags of their images."""

    old: str
    new: str
    old_images: tuple[str, ...] = ()
    new_images: tuple[str, ...] = ()
    note: Annotated[str, Meta(description="Set if the ref is not known to be an ancestor of the working tree.")] = ""
    commits: Commits | None = None
    changed_files: Annotated[ChangedFiles | None, Meta(description="Null if no file differs.")] = None

    @property
    def pair(self) -> tuple[str, str]:
        return self.old, self.new

    def apply(self, text: str) -> str:
        """Replace the generated tags."""
        for image in (*self.old_images, *self.new_images):
            text = text.replace(image, self.old if image in self.old_images else self.new)
        return text

    def __str__(self) -> str:
        return f"{self.old} -> {self.new}"


class ReleaseAudit(Audit, frozen=True, kw_only=True):
    """What a release changed, and how its migrations ended."""

    services: tuple[ReleasedService, ...] = ()
    migrations: Annotated[tuple[MigrationRun, ...], Meta(description="In the order in which they ran.")] = ()
    kept: tuple[KeptService, ...] = ()
    same_code: tuple[SameCode, ...] = ()
    skipped_migrations: tuple[SkippedMigration, ...] = ()
    failing_before: Annotated[
        dict[str, str], Meta(description="The helpers that kept failing before the release, each with the reason.")
    ] = field(default_factory=dict)
    names: VersionNames | None = None
    is_restart: Annotated[bool, Meta(description="Whether tasks were replaced without a new version.")] = False
    untested_changes: Annotated[str, Meta(description="Why changes in the working tree reached no service.")] = ""
    skipped_pause: Annotated[bool, Meta(description="Whether the update followed the migration at once.")] = False
    unheld: Annotated[tuple[str, ...], Meta(description="The services whose single task `hold` cannot split.")] = ()
    spread: Annotated[tuple[str, ...], Meta(description="The services that could not stay with their volumes.")] = ()
    left_running: Annotated[tuple[str, ...], Meta(description="The services that only the old version has.")] = ()
    refusals: Annotated[tuple[str, ...], Meta(description="Why `docker stack deploy` would refuse the release.")] = ()

    def named(self, text: object) -> str:
        return self.names.apply(str(text)) if self.names else str(text)

    def findings(self) -> Sequence[RunFinding]:
        # The migration command takes the place of a one-shot service.
        is_migrated = any(migration.is_command for migration in self.migrations)
        findings = []
        for kept in self.kept:
            is_missing = kept.is_one_shot and not is_migrated
            kind = ReleaseCode.MIGRATION_NOT_RUN if is_missing else ReleaseCode.OLD_IMAGE_KEPT
            findings.append(kind(service=kept.name, image=self.named(kept.image)))
        skipped = {migration.service: migration.reason for migration in self.skipped_migrations}
        findings += [ReleaseCode.MIGRATION_SKIPPED(service=name, reason=reason) for name, reason in skipped.items()]
        if not is_migrated:
            idle = [service.name for service in self.services if service.is_idle and service.name not in skipped]
            findings += [ReleaseCode.NO_REPLICAS(service=name) for name in idle]
        findings += [ReleaseCode.HELPER_FAILS(service=name, why=why) for name, why in self.failing_before.items()]
        changed = {service.name for service in self.services} | {migration.service for migration in self.migrations}
        if changed and changed <= self.failing_before.keys():
            findings.append(ReleaseCode.ONLY_HELPERS(services=", ".join(sorted(changed))))
        exited = [service.name for service in self.services if service.has_exited]
        findings += [ReleaseCode.ONE_SHOT_UNDECLARED(service=name) for name in exited]
        return [*findings, *self._limits()]

    def _limits(self) -> Iterator[RunFinding]:
        if self.untested_changes:
            yield ReleaseCode.CHANGES_NOT_RELEASED(reason=self.untested_changes)
        if self.left_running:
            yield ReleaseCode.SERVICE_LEFT_RUNNING(services=", ".join(self.left_running))
        if self.is_restart:
            yield ReleaseCode.ONLY_RESTARTED(services=", ".join(service.name for service in self.services))
        for code in self.same_code:
            if not code.is_changed:
                yield ReleaseCode.CODE_MOUNTED(service=code.service, mount=code.mount)
        if self.skipped_pause:
            yield ReleaseCode.NO_PAUSE()
        if self.unheld:
            yield ReleaseCode.NOTHING_HELD(services=", ".join(self.unheld))
        if self.spread:
            yield ReleaseCode.VOLUMES_NOT_SHARED(services=", ".join(self.spread))

    def explaining(self, finding: RunFinding) -> RunFinding:
        """Return the finding, or a caveat if it says that nothing was replaced although services were added."""
        started = [service.name for service in self.services if service.old_image is None and not service.is_idle]
        if finding.kind is Code.NO_TASK_REPLACED and started:
            return ReleaseCode.ONLY_ADDED(services=", ".join(started))
        return finding


def combined(releases: Sequence[ReleaseAudit]) -> ReleaseAudit:
    """Return one audit for the releases during a load. A later one may update what an earlier one has kept."""
    kept: dict[str, KeptService] = {}
    for release in releases:
        updated = {service.name for service in release.services} | {run.service for run in release.migrations}
        kept = {name: service for name, service in kept.items() if name not in updated}
        kept |= {service.name: service for service in release.kept}
    migrations = tuple(run for release in releases for run in release.migrations)
    has_command = any(run.is_command for run in migrations)
    skipped = dict.fromkeys(migration for release in releases for migration in release.skipped_migrations)
    return ReleaseAudit(
        services=tuple(service for release in releases for service in release.services),
        migrations=migrations,
        kept=tuple(kept.values()),
        same_code=tuple(code for release in releases for code in release.same_code),
        skipped_migrations=() if has_command else tuple(skipped),
        names=releases[0].names,
        is_restart=all(release.is_restart for release in releases),
        untested_changes=releases[0].untested_changes,
        skipped_pause=any(release.skipped_pause for release in releases),
        unheld=tuple(dict.fromkeys(name for release in releases for name in release.unheld)),
        spread=tuple(dict.fromkeys(name for release in releases for name in release.spread)),
        left_running=tuple(dict.fromkeys(name for release in releases for name in release.left_running)),
        refusals=tuple(refusal for release in releases for refusal in release.refusals),
    )
