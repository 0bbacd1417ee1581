"""The sweeps leave the load's failed requests to the ledger, which must therefore set no denial aside."""

import pytest

from pytest_swarm.analysis.load_settings.settings import BadLoad, parse_settings
from pytest_swarm.analysis.responses.classification import classify
from swarm_loadgen.record import HTTP_ERROR, ClientRecord


def test_every_denial_of_a_locust_file_is_a_loss(tmp_path):
    file = tmp_path / "locustfile.py"
    file.touch()
    denials = [
        ClientRecord(str(status), "shop:80", 5.0, 0.0, path="/cart", status=status, request_class=HTTP_ERROR)
        for status in (401, 403, 429)
    ]

    assert list(classify(denials, 0.0, 9.0, parse_settings({"locustfile": file}).rules).records) == denials
    # Only the routes of a recording have denials that do not count.
    with pytest.raises(BadLoad, match="routes"):
        parse_settings({"locustfile": file, "routes": [{"path": "/cart"}]})
