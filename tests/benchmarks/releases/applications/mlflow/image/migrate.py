"""Upgrades the database, or creates it with a first experiment."""

import os

import sqlalchemy
from mlflow import MlflowClient
from mlflow.db import commands

url = os.environ["MLFLOW_BACKEND_STORE_URI"]
if sqlalchemy.inspect(sqlalchemy.create_engine(url)).has_table("experiments"):
    commands(["upgrade", url])
else:
    client = MlflowClient(url)
    experiment = client.create_experiment("prices", "mlflow-artifacts:/1")
    for depth in (2, 4):
        run = client.create_run(experiment).info.run_id
        client.log_param(run, "depth", depth)
        client.log_metric(run, "error", 1 / depth)
        client.set_terminated(run)
