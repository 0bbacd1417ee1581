"""`swarm-rollout cluster`: make and use clusters that stay until they are removed."""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.cli.arguments import count
from pytest_swarm.cluster import cleanup, persistent
from pytest_swarm.host.entry_point import CommandError, with_engine
from pytest_swarm.options import ENGINES, default_managers
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    import docker

DEFAULT_NAME = "swarm"


def add_cluster_commands(areas: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare them below `cluster`."""
    cluster = areas.add_parser("cluster", help="make and use clusters that stay until they are removed")
    commands = cluster.add_subparsers(title="commands", metavar="COMMAND", required=True)

    create = commands.add_parser(
        "create", help="boot a cluster", description="Boot a cluster; the sample service's images are in its nodes."
    )
    create.add_argument("--name", type=_name, default=DEFAULT_NAME, help="what to call it (default: %(default)s)")
    create.add_argument("--nodes", type=count, default=4, metavar="N", help="(default: %(default)s)")
    create.add_argument(
        "--managers", type=count, metavar="N", help="how many of the nodes (default: 3, fewer with fewer nodes)"
    )
    create.add_argument(
        "--engine", choices=ENGINES, default=ENGINES[0], help="ours, or Docker's own swarm mode (default: %(default)s)"
    )
    create.add_argument("--bare", action="store_true", help="stop before `swarm init`: nodes in no swarm yet")
    create.set_defaults(run=_create)

    ls = commands.add_parser("ls", help="list the clusters", description="List every cluster on this engine.")
    ls.set_defaults(run=_ls)

    env = commands.add_parser(
        "env",
        help="print what points the docker CLI at a node",
        description='Print what points the docker CLI and docker-py at a node: eval "$(... cluster env NAME)".',
    )
    env.add_argument("name", metavar="NAME")
    env.add_argument("node", metavar="NODE", nargs="?", default="n1", help="n1 to nN (default: %(default)s)")
    env.set_defaults(run=_env)

    load = commands.add_parser(
        "load",
        help="bring an image into every node",
        description="Bring an image of this machine's engine, or a tar of docker save or docker export, into every "
        "node.",
    )
    load.add_argument("name", metavar="NAME")
    load.add_argument("source", metavar="IMAGE|TAR")
    load.add_argument("-t", "--tag", metavar="NAME:TAG", help="its name in the nodes (default: the one it has)")
    load.set_defaults(run=_load)

    rm = commands.add_parser("rm", help="remove clusters", description="Remove clusters, whatever runs in them.")
    rm.add_argument("names", metavar="NAME", nargs="+")
    rm.set_defaults(run=_rm)

    prune = commands.add_parser("prune", help="remove what runs left behind", description=cleanup.DESCRIPTION)
    cleanup.add_arguments(prune)
    prune.set_defaults(run=cleanup.prune_command)


def _name(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][\w.-]{0,62}", text, re.ASCII):
        raise argparse.ArgumentTypeError(f"{text!r} is not a name of letters, digits, '_', '-' and '.'")
    return text


@with_engine
def _create(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    from pytest_swarm.cluster.preflight import usable_node_image
    from pytest_swarm.host.folders import cache_directory
    from pytest_swarm.images.node import ensure_service_images
    from pytest_swarm.images.services import as_archives

    managers = options.managers or default_managers(options.nodes)
    if managers > options.nodes:
        raise CommandError(
            f"--managers is {managers}, but there are only {options.nodes} nodes: raise --nodes or lower --managers"
        )
    image = usable_node_image(host, progress)
    samples = ensure_service_images(host, progress=progress)
    archives = as_archives(samples, host, cache_directory(), progress)
    wanted = persistent.ClusterSpec(options.name, options.engine, options.nodes, managers, image)
    found = persistent.create(host, wanted, archives, progress, is_bare=options.bare)
    progress.clear()
    swarm = "in no swarm yet" if options.bare else f"{managers} of them managers"
    invocation = f"{shlex.quote(sys.executable)} -m pytest_swarm cluster"
    sys.stdout.write(
        f"cluster {found.name}: {len(found.nodes)} nodes, {swarm}, with {' and '.join(archives)} in each\n"
        f'drive it from here:  eval "$({invocation} env {found.name})" && docker node ls\n'
        f"enter a node:        docker exec -it {next(iter(found.nodes.values())).name} bash\n"
        f"remove it:           {invocation} rm {found.name}\n"
    )
    return 0


@with_engine
def _ls(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    from tabulate import tabulate

    rows = []
    for found in persistent.find_all(host):
        likeness = found.likeness
        kind = (likeness.engine, likeness.managers) if likeness is not None else ("", "")
        rows.append((found.name, kind[0], f"{found.running}/{len(found.nodes)}", kind[1], found.owner.run, found.user))
    headers = ("NAME", "ENGINE", "NODES", "MANAGERS", "RUN", "USED BY")
    sys.stdout.write(f"{tabulate(rows, headers, tablefmt='plain', disable_numparse=True)}\n")
    return 0


@with_engine
def _env(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    found = persistent.find(host, options.name)
    if options.node not in found.nodes:
        raise CommandError(f"cluster {found.name} has no node {options.node!r}: it has {', '.join(found.nodes)}")
    address = _address_here(found, options.node)
    invocation = shlex.join([sys.executable, "-m", "pytest_swarm", "cluster", "env", options.name, options.node])
    sys.stdout.write(
        f"export DOCKER_HOST={shlex.quote(f'unix://{found.socket(options.node)}')}\n"
        f"export SWARM_NODE_ADDR={shlex.quote(address)}\n"
        f'# to use them:  eval "$({invocation})"\n'
    )
    return 0


def _address_here(found: persistent.Found, node: str) -> str:
    """The address of a node that can be driven from here. Raises CommandError for others."""
    address = found.address(node)
    if not address:
        raise CommandError(f"{node} of cluster {found.name} does not run: remove the cluster and make it anew")
    if not os.access(found.directory, os.X_OK):
        raise CommandError(
            f"cluster {found.name} is of another machine, container or user: its folder {found.directory} cannot be "
            "used here"
        )
    return address


@with_engine
def _load(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    from pytest_swarm.host.engine_client import connect_node
    from pytest_swarm.host.folders import cache_directory
    from pytest_swarm.images.services import Source, as_archives, load_into_all, tag_in

    found = persistent.find(host, options.name)
    for node in found.nodes:
        _address_here(found, node)
    path = Path(options.source)
    source: Source = path if path.exists() else options.source
    tag = options.tag or (tag_in(path) if path.is_file() else options.source)
    if ":" not in tag.rpartition("/")[2]:
        tag = f"{tag}:latest"
    archives = as_archives({tag: source}, host, cache_directory(), progress)
    with contextlib.ExitStack() as clients:
        engines = [clients.enter_context(contextlib.closing(connect_node(found.socket(node)))) for node in found.nodes]
        progress(f"loading {tag} into {len(engines)} nodes")
        load_into_all(engines, archives)
    progress.clear()
    sys.stdout.write(f"{tag} is in {', '.join(found.nodes)}\n")
    return 0


@with_engine
def _rm(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    # All names are looked up before anything is removed: a wrong one costs nothing.
    for found in [persistent.find(host, name) for name in options.names]:
        if found.user:
            raise CommandError(f"cluster {found.name} is used by {found.user}: end that first")
        progress(f"removing the cluster {found.name}")
        cleanup.remove_owned(host, found.owner)
        sys.stdout.write(f"{found.name}\n")
    return 0
