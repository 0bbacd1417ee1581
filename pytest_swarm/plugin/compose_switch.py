"""The fixture `compose_switch`: the marker `version_skew` on a plain Docker Engine."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.checks.release.schedules.side_by_side.switch import Switch
from pytest_swarm.checks.release.stages.compose.chosen_stack import chosen_stack
from pytest_swarm.checks.release.stages.compose.deployment import ComposeConfig, deployed
from pytest_swarm.checks.release.stages.compose.engine import connected
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.load.keyword_files import with_files_read
from pytest_swarm.plugin.errors import as_failure
from pytest_swarm.runtime.arguments import read, reads_arguments
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.values import Duration
from pytest_swarm.session.session import Session
from pytest_swarm.stack.changes import NothingToRelease
from pytest_swarm.stack.release_plan import ReleaseRequest, parse_command

__tracebackhide__ = is_expected


@reads_arguments
class ComposeSwitch:
    """The `compose_switch` fixture: runs both versions of a Compose file for the tests marked `version_skew`."""

    def __init__(self, cleanup: contextlib.ExitStack, session: Session) -> None:
        self._cleanup = cleanup
        self._session = session
        self._switch: Switch | None = None

    def serve(
        self,
        files: str | Path | Sequence[str | Path] = (),
        *images: str,
        update: Mapping[str, str] | None = None,
        to: str | Path | Sequence[str | Path] = (),
        from_ref: str = "",
        migrate: str | Sequence[str] = (),
        seed: str | Sequence[str] = (),
        service: str = "",
        profiles: Sequence[str] = (),
        services: Sequence[str] = (),
        without: Sequence[str] = (),
        through: str = "",
        start_timeout: Duration | None = None,
        url: str | None = None,
        path: str | None = None,
        headers: Mapping[str, str] | None = None,
        insecure: bool = False,
        cacert: str | Path | None = None,
    ) -> str:
        """Start the old version of a Compose project, and return the base URL for the tests marked `version_skew`.

        Name the new version with `images`, `update`, `to` or `from_ref`. If it changes nothing that the stack uses, the
        tests are skipped.

        Args:
            files: The Compose files of the old version, which are merged (default: those that `docker compose` finds).
            *images: New images, each for all services that run its repository.
            update: New images for single services, such as `{"web": "shop:3"}`.
            to: The Compose files of the new version.
            from_ref: The git ref of the old version. The new version is then the working tree.
            migrate: A command to run in the new version before the update. An old version without tables may run it
                first.
            seed: Command lines that fill the old version's database, once that has its schema.
            service: The service to test, and to run `migrate` in (default: the changed one that gets the requests).
            profiles: The Compose profiles to enable.
            services: The services to start, with their dependencies (default: all).
            without: Services to leave out, even if others depend on them.
            through: The service that receives the requests, as `"SERVICE"` or `"SERVICE:PORT"` (default: the one that
                publishes a port).
            start_timeout: How long each service may take to start (default: 2 minutes).
            url: The URL as users request it, whose origin the application sees.
            path: The path that is requested until the site responds, if there is no `url` (default: `"/"`).
            headers: Headers to add to each request, or to replace in it.
            insecure: Accept any TLS certificate.
            cacert: The CA certificates to verify the server with: the `Path` of a PEM file, or its text.

        Examples:
            ```python
            import pytest
            import requests


            @pytest.fixture(scope="session")
            def base_url(compose_switch):
                return compose_switch.serve("compose.yml", "shop:3")


            @pytest.mark.version_skew
            def test_order(base_url):
                assert requests.post(f"{base_url}/orders", {"item": "tea", "address": "1 Main Street"}, timeout=10).ok
            ```
        """
        progress = self._session.progress
        enter = self._cleanup.enter_context
        named, new = ([Path(path) for path in read("files", paths, Sequence[str | Path])] for paths in (files, to))
        selection = Selection(tuple(profiles), tuple(services), tuple(without))
        with as_failure(self._session):
            if not (images or update or new or from_ref) or (new and from_ref):
                raise BadStack("serve() needs a new image, or either to= or from_ref=")
            request = {"url": url, "path": path, "headers": headers, "insecure": insecure, "cacert": cacert}
            workload = parse_settings(with_files_read({name: value for name, value in request.items() if value}))
            engine = enter(connected())
            release = ReleaseRequest(images, dict(update or {}), tuple(new), parse_command(migrate), service)
            seeds = [parse_command(line, "seed") for line in read("seed", seed, Sequence[str]) if line.strip()]
            config = ComposeConfig(
                named, release, workload, through, start_timeout, seeds=seeds, selection=selection, from_ref=from_ref
            )
            try:
                with contextlib.ExitStack() as started:
                    config, _ = started.enter_context(chosen_stack(engine, config, progress, self._notes))
                    backend = started.enter_context(deployed(engine, config, progress, self._notes))
                    enter(started.pop_all())
            except NothingToRelease as found:
                if found.doubt:
                    raise
                progress.clear()
                raise pytest.skip.Exception(f"{found} ({found.subject})") from None
            self._switch = enter(contextlib.closing(Switch(backend, tuple(workload.headers.items()))))
        progress.clear()
        return self._switch.base_url

    def _notes(self, *notes: str) -> None:
        for note in notes:
            self._session.progress(note)
