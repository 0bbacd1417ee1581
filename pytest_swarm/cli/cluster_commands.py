"""`swarm-rollout cluster`: manages persistent clusters."""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.cli.arguments import Commands, add_engine_option, add_examples, add_option, count, options_from
from pytest_swarm.cluster.lifecycle import cleanup, persistent
from pytest_swarm.options import ENGINE_NAMES, default_managers
from pytest_swarm.runtime.host.entry_point import CommandError, with_engine
from pytest_swarm.runtime.messages import counted
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    import docker

DEFAULT_NAME = "swarm"


def add_cluster_commands(parent: Commands) -> None:
    cluster = parent.add_parser(
        "cluster",
        help="create and manage persistent test clusters",
        description="Create and manage test clusters that stay until you remove them.",
    )
    add_examples(cluster, "swarm-rollout cluster create", "swarm-rollout cluster rm swarm")
    commands = cluster.add_subparsers(title="commands", metavar="COMMAND", required=True)

    create = commands.add_parser(
        "create", help="boot a cluster", description="Boot a cluster whose nodes have the sample service's images."
    )
    add_examples(create, "swarm-rollout cluster create --name demo --nodes 3")
    create.add_argument("--name", type=_name, default=DEFAULT_NAME, help="name of the cluster (default: %(default)s)")
    create.add_argument(
        "--nodes", type=count, default=4, metavar="N", help="number of cluster nodes (default: %(default)s)"
    )
    create.add_argument(
        "--managers", type=count, metavar="N", help="number of managers (default: 3, or 1 with under 3 nodes)"
    )
    add_engine_option(create)
    add_option(create, "docker_version")
    add_option(create, "docker_from")
    add_option(create, "allow_host_port")
    create.add_argument("--bare", action="store_true", help="boot the nodes, but do not run `swarm init`")
    create.set_defaults(run=_create)

    ls = commands.add_parser("ls", help="list the clusters", description="List every cluster on this Docker Engine.")
    add_examples(ls, "swarm-rollout cluster ls")
    ls.set_defaults(run=_ls)

    env = commands.add_parser(
        "env",
        help="print the variables that point the docker CLI at a node",
        description="Print the variables that point the docker CLI at a node, as shell commands.",
    )
    add_examples(env, 'eval "$(swarm-rollout cluster env demo n2)"')
    env.add_argument("name", metavar="NAME", help="name of the cluster")
    env.add_argument("node", metavar="NODE", nargs="?", default="n1", help="node, from n1 to nN (default: %(default)s)")
    env.set_defaults(run=_env)

    load = commands.add_parser(
        "load",
        help="load an image into every node",
        description="Load a local image, or an archive from docker save or docker export, into every node.",
    )
    add_examples(load, "swarm-rollout cluster load demo shop:2", "swarm-rollout cluster load demo app.tar --tag app:1")
    load.add_argument("name", metavar="NAME", help="name of the cluster")
    load.add_argument("source", metavar="IMAGE|TAR", help="name of an image, or path of an archive")
    load.add_argument("-t", "--tag", metavar="NAME:TAG", help="name of the image in the nodes (default: unchanged)")
    load.set_defaults(run=_load)

    rm = commands.add_parser("rm", help="remove clusters", description="Remove clusters with all their services.")
    add_examples(rm, "swarm-rollout cluster rm demo")
    rm.add_argument("names", metavar="NAME", nargs="+", help="name of a cluster")
    rm.set_defaults(run=_rm)

    prune = commands.add_parser("prune", help="remove the leftovers of crashed runs", description=cleanup.DESCRIPTION)
    add_examples(prune, "swarm-rollout cluster prune --dry-run")
    cleanup.add_arguments(prune)
    prune.set_defaults(run=cleanup.prune_command)


def _name(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][\w.-]{0,62}", text, re.ASCII):
        raise argparse.ArgumentTypeError(f"{text!r} is not a name of letters, digits, '_', '-' and '.'")
    return text


@with_engine
def _create(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    from pytest_swarm.cluster.images.node import ensure_service_images
    from pytest_swarm.cluster.images.services import as_archives
    from pytest_swarm.cluster.lifecycle.docker_trial import version_label
    from pytest_swarm.cluster.lifecycle.preflight import usable_node_image
    from pytest_swarm.runtime.host.folders import cache_directory

    managers = options.managers or default_managers(options.nodes)
    if managers > options.nodes:
        raise CommandError(
            f"--managers is {managers}, but there are only {options.nodes} nodes: raise --nodes or lower --managers"
        )
    notes: list[str] = []
    chosen = options_from(options, engines=options.engine and (options.engine,))
    image = usable_node_image(host, progress, chosen, notes.append)
    samples = ensure_service_images(host, progress=progress)
    archives = as_archives(samples, host, cache_directory(), progress)
    version = version_label(host, image, chosen)
    ports = chosen.allow_host_port
    spec = persistent.ClusterSpec(options.name, chosen.engines[0], options.nodes, managers, image, version, ports)
    found = persistent.create(host, spec, archives, progress, is_bare=options.bare)
    progress.clear()
    sys.stderr.writelines(f"note: {note}\n" for note in notes)
    swarm = "in no swarm yet" if options.bare else f"{managers} of them managers"
    invocation = f"{shlex.quote(sys.executable)} -m pytest_swarm cluster"
    sys.stdout.write(
        f"cluster {found.name}: {counted(len(found.nodes), 'node')}, {swarm}, with {' and '.join(archives)} in each\n"
        f'use it from here:    eval "$({invocation} env {found.name})" && docker node ls\n'
        f"enter a node:        docker exec -it {next(iter(found.nodes.values())).name} bash\n"
        f"remove it:           {invocation} rm {found.name}\n"
    )
    return 0


@with_engine
def _ls(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    from tabulate import tabulate

    rows = []
    for found in persistent.find_all(host):
        spec = found.spec
        engine, managers, version = (spec.engine, spec.managers, spec.docker_version) if spec else ("", "", "")
        nodes = f"{found.running}/{len(found.nodes)}"
        rows.append(
            (found.name, ENGINE_NAMES.get(engine, engine), nodes, managers, found.owner.run, version, found.user)
        )
    headers = ("NAME", "ENGINE", "NODES", "MANAGERS", "RUN", "DOCKER", "USED BY")
    sys.stdout.write(f"{tabulate(rows, headers, tablefmt='plain', disable_numparse=True)}\n")
    return 0


@with_engine
def _env(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    from pytest_swarm.cluster.lifecycle.lasting_link import lasting_socket
    from pytest_swarm.cluster.lifecycle.unreachable import is_attached

    found = persistent.find(host, options.name)
    if options.node not in found.nodes:
        raise CommandError(f"cluster {found.name} has no node {options.node!r}: it has {', '.join(found.nodes)}")
    address = _address_here(found, options.node)
    socket = lasting_socket(found, options.node)
    if not is_attached(found.network):
        node_container = found.nodes[options.node].name
        sys.stderr.write(f"only the engine's machine can reach SWARM_NODE_ADDR: send requests from {node_container}\n")
    invocation = shlex.join([sys.executable, "-m", "pytest_swarm", "cluster", "env", options.name, options.node])
    sys.stdout.write(
        f"export DOCKER_HOST={shlex.quote(f'unix://{socket}')}\n"
        f"export SWARM_NODE_ADDR={shlex.quote(address)}\n"
        f'# to use them:  eval "$({invocation})"\n'
    )
    return 0


def _address_here(found: persistent.ClusterInfo, node: str) -> str:
    """Return the address of a node. Raises CommandError if it cannot be used from here."""
    address = found.address(node)
    if not address:
        raise CommandError(f"{node} of cluster {found.name} is not running: remove the cluster and create it again")
    if not os.access(found.directory, os.X_OK):
        raise CommandError(
            f"cluster {found.name} belongs to another machine, container or user: its folder {found.directory} "
            "cannot be used here"
        )
    return address


@with_engine
def _load(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    from pytest_swarm.cluster.images.services import Source, archive_tag, as_archives, load_into_all
    from pytest_swarm.cluster.lifecycle.folder import forget_name
    from pytest_swarm.cluster.lifecycle.lasting_link import lasting_socket
    from pytest_swarm.runtime.host.engine_client import connect_node
    from pytest_swarm.runtime.host.folders import cache_directory

    found = persistent.find(host, options.name)
    for node in found.nodes:
        _address_here(found, node)
    path = Path(options.source)
    source: Source = path if path.exists() else options.source
    tag = options.tag or (archive_tag(path) if path.is_file() else options.source)
    if ":" not in tag.rpartition("/")[2]:
        tag = f"{tag}:latest"
    archives = as_archives({tag: source}, host, cache_directory(), progress)
    with contextlib.ExitStack() as clients:
        sockets = [lasting_socket(found, node) for node in found.nodes]
        engines = [clients.enter_context(contextlib.closing(connect_node(socket))) for socket in sockets]
        progress(f"loading {tag} into {counted(len(engines), 'node')}")
        load_into_all(engines, archives)
    forget_name(found.directory, tag)
    progress.clear()
    sys.stdout.write(f"{tag} is in {', '.join(found.nodes)}\n")
    return 0


@with_engine
def _rm(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    # All names are looked up before anything is removed: a typo removes nothing.
    for found in [persistent.find(host, name) for name in options.names]:
        if found.user:
            raise CommandError(f"cluster {found.name} is used by {found.user}: stop that process first")
        progress(f"removing the cluster {found.name}")
        cleanup.remove_owned(host, found.owner)
        sys.stdout.write(f"{found.name}\n")
    return 0
