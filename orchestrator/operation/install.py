"""`swarmd install` and `swarmd uninstall`: put `swarmd` in front of the machine's engine, and remove it.

The engine's containers keep running during both. `swarmd` gets the engine's usual socket, so the engine has to restart
on another one; with `live-restore` that stops no container. A partial failure is rolled back.
"""

import asyncio
import contextlib
import shutil
import time
from pathlib import Path

from orchestrator.config import Config
from orchestrator.executor.container_rules import FILES_DIRECTORY
from orchestrator.model.errors import FailedPrecondition
from orchestrator.node.kept_membership import KeptMembership
from orchestrator.operation import engine, units
from orchestrator.operation.check import engine_finding
from orchestrator.operation.commands import run
from orchestrator.remove import remove_from_kernel

_RELOAD_S = 1.0
_RELOAD_LOOKS = 50
_RELOAD_INTERVAL_S = 0.2


def install(config: Config) -> None:
    """Take the machine's engine over; on a machine where that is done, start this version.

    Raises `FailedPrecondition` for an engine that cannot be taken over, and `OSError`.
    """
    if units.are_installed():
        units.write()
        run(["systemctl", "enable", "--quiet", *units.SWARMD])
        run(["systemctl", "restart", "swarmd.service"])
        return
    found = engine.info(config.api_sockets)
    finding = engine_finding(found)
    if finding.is_missing:
        raise FailedPrecondition(finding.text)
    try:
        if not found.get("LiveRestoreEnabled"):
            engine.add_live_restore()
            _reload_engine()
            _wait_live_restore(config)
        units.write()
        # A socket takes its new place only while its service is stopped.
        run(["systemctl", "stop", *units.ENGINE])
        run(["systemctl", "start", *units.ENGINE])
        run(["systemctl", "enable", "--quiet", "--now", *units.SWARMD])
    except BaseException:
        # `swarmd` has made nothing yet that could be left in the kernel.
        with contextlib.suppress(OSError):
            _stop_swarmd()
        with contextlib.suppress(OSError):
            _free_engine()
        if not KeptMembership(config.state_directory).exists:
            _tidy(config)
        raise


def uninstall(config: Config, *, force: bool = False) -> None:
    """Leave plain Docker behind. Raises `FailedPrecondition` for a member of a swarm, unless forced, and `OSError`."""
    if KeptMembership(config.state_directory).exists and not force:
        raise FailedPrecondition(
            "this node is in a swarm: use docker swarm leave first, or --force to stop its tasks and delete its "
            "swarm state"
        )
    if units.are_installed():
        _give_back(config, ends_tasks=force)
        _tidy(config)


def _tidy(config: Config) -> None:
    """Remove our files by name: an administrator may have put something else beside them."""
    with contextlib.suppress(OSError):
        run(["umount", FILES_DIRECTORY])
    KeptMembership(config.state_directory).forget()
    for place in (Path(FILES_DIRECTORY), config.run_directory / "http"):
        shutil.rmtree(place, ignore_errors=True)
    for socket in (units.ENGINE_SOCKET, config.run_directory / "api.sock"):
        socket.unlink(missing_ok=True)
    for directory in (units.ENGINE_SOCKET.parent, config.run_directory, config.state_directory):
        with contextlib.suppress(OSError):
            directory.rmdir()


def _give_back(config: Config, *, ends_tasks: bool) -> None:
    _stop_swarmd()
    if ends_tasks:
        engine.end_tasks((config.engine_socket, *config.api_sockets))
    asyncio.run(remove_from_kernel(config))
    _free_engine()


def _stop_swarmd() -> None:
    if (units.DIRECTORY / "swarmd.service").exists():
        run(["systemctl", "disable", "--quiet", "--now", *units.SWARMD])


def _free_engine() -> None:
    if units.are_installed():
        run(["systemctl", "stop", *units.ENGINE])
        units.delete()
        # If it failed too often, systemd would refuse to start it.
        run(["systemctl", "reset-failed", *units.ENGINE])
        run(["systemctl", "start", *units.ENGINE])
    # Only now: an engine that starts without live-restore ends its containers.
    engine.restore_settings(_reload_engine)


def _reload_engine() -> None:
    run(["systemctl", "reload", "docker.service"])
    # The engine is told by a signal, and does not say when it has read its file.
    time.sleep(_RELOAD_S)


def _wait_live_restore(config: Config) -> None:
    for _ in range(_RELOAD_LOOKS):
        if engine.info(config.api_sockets).get("LiveRestoreEnabled"):
            return
        time.sleep(_RELOAD_INTERVAL_S)
    raise OSError(f"the engine did not load live-restore from {engine.SETTINGS}: see journalctl -u docker")
