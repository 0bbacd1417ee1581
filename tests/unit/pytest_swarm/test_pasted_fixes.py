"""Each kind of setting that a fix prints has its effect when it is pasted, as text, into a test or a Compose file.

The cluster tests of the causes and of the proxies, and the shutdown benchmark, show that the settings stop the losses.
"""

from __future__ import annotations

import inspect
from dataclasses import replace
from unittest import mock

import pytest
import yaml

from pytest_swarm import Cluster
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.fixes import Fix, Form
from pytest_swarm.analysis.causes.healthchecks import candidate_checks
from pytest_swarm.analysis.causes.proxy_advice import _change_of_traefik
from pytest_swarm.checks.shutdown.definition import ServiceDefinition
from pytest_swarm.cluster.images.content import ResolvedImage
from pytest_swarm.cluster.services.service_options import with_options
from pytest_swarm.cluster.services.service_spec import service_spec
from pytest_swarm.runtime.nested import lookup
from tests.support.pasting import keywords_in
from tests.unit.pytest_swarm.analysis.losses import TWO

CONTAINER = "TaskTemplate.ContainerSpec"
SCRIPT = ["/bin/sh", "-c", """trap 'kill $!' TERM; "$@" & wait \\\n # é 🐳"""]
DEFINITION = ServiceDefinition({"Args": ["old"]}, {}, 10.0, Form.DEPLOY, "docker")
NEW_ARGUMENTS = DEFINITION.with_command_edited(lambda argv: argv and SCRIPT)
_, (VIRTUAL_IP, TRAEFIK) = _change_of_traefik(replace(TWO, is_dnsrr=True))
KINDS = [
    (fixes.stop_signal("SIGQUIT"), f"{CONTAINER}.StopSignal", "stop_signal", "SIGQUIT"),
    (fixes.stop_grace_period(30), f"{CONTAINER}.StopGracePeriod", "stop_grace_period", "30s"),
    (fixes.start_first("update_config"), "UpdateConfig.Order", "deploy.update_config.order", "start-first"),
    (fixes.update_config("parallelism", 2), "UpdateConfig.Parallelism", "deploy.update_config.parallelism", 2),
    (fixes.entrypoint(SCRIPT), f"{CONTAINER}.Command", "entrypoint", SCRIPT),
    (NEW_ARGUMENTS, f"{CONTAINER}.Args", "command", SCRIPT),
    (TRAEFIK, "Labels", "deploy.labels", {"traefik.docker.lbswarm": "true"}),
    (fixes.labels("swarm.drain-idle", "0s"), "Labels", "deploy.labels", {"swarm.drain-idle": "0s"}),
    (VIRTUAL_IP, "EndpointSpec.Mode", "deploy.endpoint_mode", "vip"),
    *(
        (fixes.healthcheck(check), f"{CONTAINER}.Healthcheck.Test", "healthcheck.test", ["CMD", *check])
        for checks in candidate_checks(80, ["/"])
        for check in checks
    ),
]


@pytest.mark.parametrize(("fix", "field", "key", "value"), KINDS, ids=[kind[2] for kind in KINDS])
def test_a_pasted_fix_sets_its_value(fix: Fix, field: str, key: str, value: object) -> None:
    swarm = mock.MagicMock(_provide_image=ResolvedImage)

    Cluster.deploy(
        swarm, "app:1", name="web", publish={}, **keywords_in(fixes.render(fixes.for_service([fix], "", Form.DEPLOY)))
    )

    deployment, options = swarm._create.call_args.args
    assert lookup(with_options(service_spec(deployment), options, {}), field) == (30e9 if value == "30s" else value)
    compose = fixes.render([fix])
    assert "$" not in compose.replace("$$", "")
    assert lookup(yaml.safe_load(compose.replace("$$", "$")), key) == value


def test_every_kind_of_setting_is_covered() -> None:
    functions = inspect.getmembers(fixes, inspect.isfunction)
    kinds = {name for name, function in functions if function.__annotations__["return"] == "Fix"}

    values = {str(value).replace("-", "_") for _, _, _, value in KINDS}
    assert kinds - values <= {part for _, _, key, _ in KINDS for part in key.split(".")}
