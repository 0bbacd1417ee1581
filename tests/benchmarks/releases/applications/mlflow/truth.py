"""Runs are logged to one version and read from the other, and the page of one loads its scripts from the other."""

import functools
import uuid

from tests.benchmarks.releases.visitor import Server, load_assets

API = "/ajax-api/2.0/mlflow"


def log_run(first: Server, second: Server) -> None:
    experiment = first.post(f"{API}/experiments/create", json={"name": uuid.uuid4().hex}).json()
    run = {"run_id": first.post(f"{API}/runs/create", json=experiment).json()["run"]["info"]["run_id"]}
    dataset = {"name": "prices", "digest": "1", "source_type": "local", "source": "prices.csv"}
    first.post(f"{API}/runs/log-inputs", json={**run, "datasets": [{"dataset": dataset}]})
    second.post(f"{API}/runs/log-metric", json={**run, "key": "error", "value": 1, "timestamp": 1})
    second.get(f"{API}/runs/get", params=run)
    second.post(f"{API}/runs/search", json={"experiment_ids": [experiment["experiment_id"]]})
    second.post(f"{API}/experiments/delete", json=experiment)


def register_model(first: Server, second: Server) -> None:
    model = {"name": uuid.uuid4().hex}
    first.post(f"{API}/registered-models/create", json=model)
    second.get(f"{API}/registered-models/get", params=model)


FLOWS = (log_run, register_model, functools.partial(load_assets, "/"))
