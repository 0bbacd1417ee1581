"""Parses Docker's response objects into the model, for round-trip tests."""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from orchestrator.api.convert import node as nodes
from orchestrator.api.convert import swarm
from orchestrator.api.convert.service import resources_from_wire, spec_from_wire, template_from_wire
from orchestrator.api.convert.units import labels
from orchestrator.api.requests import parse_object
from orchestrator.api.wire.common import Resources
from orchestrator.api.wire.service import ServiceSpec, TaskSpec
from orchestrator.api.wire.swarm import NodeSpec, SwarmSpec
from orchestrator.model.cluster import Cluster
from orchestrator.model.docker import OPTION_VNI
from orchestrator.model.files import ConfigObject, Secret
from orchestrator.model.network import Network
from orchestrator.model.node import Node, NodeDescription, NodeRole, NodeState, NodeTrust, Reachability
from orchestrator.model.service import PortConfig, PublishMode, Service, UpdateState, UpdateStatus
from orchestrator.model.task import NetworkAttachment, Task, TaskState, TaskStatus

Json = Mapping[str, Any]


def timestamp(text: str) -> float:
    """Seconds since the epoch, to the microsecond."""
    return datetime.fromisoformat(re.sub(r"(\.\d{6})\d*", r"\1", text)).timestamp()


def stamps(item: Json) -> dict[str, Any]:
    """The metadata that every object has."""
    created, updated = timestamp(item["CreatedAt"]), timestamp(item["UpdatedAt"])
    return {"created_at": created, "updated_at": updated, "version": item["Version"]["Index"]}


def service(item: Json) -> Service:
    status, job, endpoint = item.get("UpdateStatus"), item.get("JobStatus"), item["Endpoint"]
    return Service(
        item["ID"],
        spec_from_wire(parse_object(item["Spec"], ServiceSpec)),
        1,
        previous_spec=spec_from_wire(parse_object(item["PreviousSpec"], ServiceSpec))
        if "PreviousSpec" in item
        else None,
        update_status=UpdateStatus(
            UpdateState(status["State"]),
            timestamp(status["StartedAt"]),
            timestamp(status["CompletedAt"]) if "CompletedAt" in status else None,
            status["Message"],
        )
        if status
        else None,
        ports=tuple(
            PortConfig(port["TargetPort"], port["PublishedPort"], port["Protocol"], PublishMode(port["PublishMode"]))
            for port in endpoint.get("Ports", ())
        ),
        virtual_ips=tuple((each["NetworkID"], each.get("Addr", "")) for each in endpoint.get("VirtualIPs", ())),
        job_iteration=job["JobIteration"].get("Index", 0) if job else 0,
        job_executed_at=timestamp(job["LastExecution"]) if job else 0.0,
        **stamps(item),
    )


def task(item: Json) -> Task:
    status, container = item["Status"], item["Status"].get("ContainerStatus") or {}
    resources = [next(iter(each.values())) for each in item.get("AssignedGenericResources", ())]
    iteration = item.get("JobIteration")
    return Task(
        item["ID"],
        item["ServiceID"],
        "web",
        item.get("Slot", 0) + (iteration is not None),
        template_from_wire(parse_object(item["Spec"], TaskSpec)),
        1,
        node_id=item.get("NodeID", ""),
        desired_state=TaskState[item["DesiredState"].upper()],
        status=TaskStatus(
            TaskState[status["State"].upper()],
            status["Message"],
            status.get("Err", ""),
            timestamp(status["Timestamp"]),
            container.get("ContainerID", ""),
            container.get("PID", 0),
            container.get("ExitCode"),
            tuple((p["Protocol"], p["TargetPort"], p["PublishedPort"]) for p in status["PortStatus"].get("Ports", ())),
        ),
        attachments=tuple(
            NetworkAttachment(each["Network"]["ID"], each["Addresses"][0].partition("/")[0])
            for each in item.get("NetworksAttachments", ())
        ),
        assigned_generic_resources=tuple((each["Kind"], str(each["Value"])) for each in resources),
        job_iteration=None if iteration is None else iteration.get("Index", 0),
        **stamps(item),
    )


def attached_network(item: Json) -> Network:
    """Parse a network as it appears in tasks."""
    spec, config = item["Spec"], item["IPAMOptions"]["Configs"][0]
    return Network(
        item["ID"],
        spec["Name"],
        config["Subnet"],
        int(item["DriverState"]["Options"][OPTION_VNI]),
        ingress=spec.get("Ingress", False),
        attachable=spec.get("Attachable", False),
        internal=spec.get("Internal", False),
        labels=labels(spec.get("Labels")),
        **stamps(item),
    )


def network(item: Json) -> Network:
    """Parse a network as it appears in network lists."""
    return Network(
        item["Id"],
        item["Name"],
        item["IPAM"]["Config"][0]["Subnet"],
        int(item["Options"][OPTION_VNI]),
        ingress=item["Ingress"],
        attachable=item["Attachable"],
        internal=item["Internal"],
        labels=labels(item["Labels"]),
        created_at=timestamp(item["Created"]),
    )


def node(item: Json) -> Node:
    spec = nodes.spec_from_wire(parse_object(item["Spec"], NodeSpec))
    description, engine = item["Description"], item["Description"]["Engine"]
    platform, tls, manager = description["Platform"], description["TLSInfo"], item.get("ManagerStatus")
    return Node(
        item["ID"],
        spec,
        NodeDescription(
            description["Hostname"],
            platform["Architecture"],
            platform["OS"],
            engine["EngineVersion"],
            labels(engine.get("Labels")),
            resources_from_wire(parse_object(description["Resources"], Resources)),
            tuple((plugin["Type"], plugin["Name"]) for plugin in engine["Plugins"]),
            NodeTrust(tls["TrustRoot"], tls["CertIssuerSubject"], tls["CertIssuerPublicKey"]),
        ),
        item["Status"]["Addr"],
        role=NodeRole.MANAGER if manager else NodeRole.WORKER,
        state=NodeState(item["Status"]["State"]),
        message=item["Status"].get("Message", ""),
        reachability=Reachability(manager["Reachability"]) if manager else Reachability.UNKNOWN,
        **stamps(item),
    )


def cluster(item: Json) -> Cluster:
    return Cluster(
        item["ID"],
        swarm.spec_from_wire(parse_object(item["Spec"], SwarmSpec)),
        ca_certificate=item["TLSInfo"]["TrustRoot"],
        worker_token=item["JoinTokens"]["Worker"],
        manager_token=item["JoinTokens"]["Manager"],
        subnet_size=item["SubnetSize"],
        data_path_port=item["DataPathPort"],
        **stamps(item),
    )


def secret(item: Json) -> Secret:
    """Parse a secret, whose content is never sent."""
    return Secret(item["ID"], item["Spec"]["Name"], b"", labels(item["Spec"]["Labels"]), **stamps(item))


def config(item: Json) -> ConfigObject:
    spec = item["Spec"]
    return ConfigObject(
        item["ID"], spec["Name"], base64.b64decode(spec["Data"]), labels(spec["Labels"]), **stamps(item)
    )
