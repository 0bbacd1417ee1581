"""A value from the site's own links stays readable in the load's records; one that the user typed does not."""

from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.checks.release.probes.replay.steps import steps_of
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen import request
from swarm_loadgen.routes import secret_values


def test_only_the_values_that_the_site_offered_are_public() -> None:
    page = Response(200, headers=(("Content-Type", "text/html"),), body=b'<a href="/list?sort=total&token=otter">')
    target = "/list?sort=total&token=otter&q=gout"
    steps, _ = steps_of([(Request("GET", "/"), page), (Request("GET", target), page)])
    route = RouteSettings(path=target, name="/list", public=tuple(steps[1].public)).as_route(request.Request())

    assert set(filter(None, secret_values([route]))) == {"otter", "gout"}
