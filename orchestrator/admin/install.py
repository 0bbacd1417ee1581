"""`swarmd install` and `swarmd uninstall`: put `swarmd` in front of the machine's engine, and remove it.

The engine's containers keep running during both. `swarmd` gets the engine's usual socket, so the engine has to restart
on another one; with `live-restore` that stops no container. A partial failure is rolled back.
"""

import asyncio
import contextlib
import shutil
import time
from pathlib import Path

from orchestrator.admin import engine, units
from orchestrator.admin.check import engine_finding
from orchestrator.admin.commands import run
from orchestrator.config import Config
from orchestrator.executor.container_rules import FILES_DIRECTORY
from orchestrator.model.errors import FailedPrecondition
from orchestrator.node.membership_storage import MembershipStorage
from orchestrator.remove import remove_from_kernel

_RELOAD_S = 1.0
_RELOAD_POLLS = 50
_RELOAD_INTERVAL_S = 0.2


def install(config: Config) -> None:
    """Put `swarmd` in front of the engine; if it is already installed, restart it with this version.

    Raises `FailedPrecondition` for an engine that is unsuitable, and `OSError`.
    """
    if units.are_installed():
        units.write()
        run(["systemctl", "enable", "--quiet", *units.SWARMD])
        run(["systemctl", "restart", "swarmd.service"])
        return
    engine_info = engine.info(config.api_sockets)
    finding = engine_finding(engine_info)
    if finding.has_failed:
        raise FailedPrecondition(finding.message)
    try:
        if not engine_info.get("LiveRestoreEnabled"):
            engine.add_live_restore()
            _reload_engine()
            _wait_live_restore(config)
        units.write()
        # A socket unit can change its path only while its service is stopped.
        run(["systemctl", "stop", *units.ENGINE])
        run(["systemctl", "start", *units.ENGINE])
        run(["systemctl", "enable", "--quiet", "--now", *units.SWARMD])
    except BaseException:
        # `swarmd` has not created any kernel state yet.
        with contextlib.suppress(OSError):
            _stop_swarmd()
        with contextlib.suppress(OSError):
            _restore_engine()
        if not MembershipStorage(config.state_directory).exists:
            _remove_files(config)
        raise


def uninstall(config: Config, *, force: bool = False) -> None:
    """Restore plain Docker. Raises `FailedPrecondition` for a member of a swarm, unless forced, and `OSError`."""
    if MembershipStorage(config.state_directory).exists and not force:
        raise FailedPrecondition(
            "this node is in a swarm: use docker swarm leave first, or --force to stop its tasks and delete its "
            "swarm state"
        )
    if units.are_installed():
        _remove_swarmd(config, remove_tasks=force)
        _remove_files(config)


def _remove_files(config: Config) -> None:
    """Remove `swarmd`'s files by name: an administrator may keep other files in those directories."""
    with contextlib.suppress(OSError):
        run(["umount", FILES_DIRECTORY])
    MembershipStorage(config.state_directory).delete()
    for path in (Path(FILES_DIRECTORY), config.run_directory / "http"):
        shutil.rmtree(path, ignore_errors=True)
    for socket in (units.ENGINE_SOCKET, config.run_directory / "api.sock"):
        socket.unlink(missing_ok=True)
    for directory in (units.ENGINE_SOCKET.parent, config.run_directory, config.state_directory):
        with contextlib.suppress(OSError):
            directory.rmdir()


def _remove_swarmd(config: Config, *, remove_tasks: bool) -> None:
    _stop_swarmd()
    if remove_tasks:
        engine.remove_task_containers((config.engine_socket, *config.api_sockets))
    asyncio.run(remove_from_kernel(config))
    _restore_engine()


def _stop_swarmd() -> None:
    if (units.DIRECTORY / "swarmd.service").exists():
        run(["systemctl", "disable", "--quiet", "--now", *units.SWARMD])


def _restore_engine() -> None:
    if units.are_installed():
        run(["systemctl", "stop", *units.ENGINE])
        units.delete()
        # If it failed too often, systemd would refuse to start it.
        run(["systemctl", "reset-failed", *units.ENGINE])
        run(["systemctl", "start", *units.ENGINE])
    # This comes last: an engine that starts without live-restore stops its containers.
    engine.restore_settings(_reload_engine)


def _reload_engine() -> None:
    run(["systemctl", "reload", "docker.service"])
    # The reload is a signal, and the engine does not report when it has read the file.
    time.sleep(_RELOAD_S)


def _wait_live_restore(config: Config) -> None:
    for _ in range(_RELOAD_POLLS):
        if engine.info(config.api_sockets).get("LiveRestoreEnabled"):
            return
        time.sleep(_RELOAD_INTERVAL_S)
    raise OSError(f"the engine did not load live-restore from {engine.SETTINGS}: see journalctl -u docker")
