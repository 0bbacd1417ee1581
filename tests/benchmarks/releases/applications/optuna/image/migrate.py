"""Upgrades the database as `optuna storage upgrade` does, or creates it with a first study."""

import os

import optuna

storage = optuna.storages.RDBStorage(os.environ["STORAGE"], skip_compatibility_check=True)
storage.upgrade()
if not storage.get_all_studies():
    study = optuna.create_study(storage=storage, study_name="prices")
    study.optimize(lambda trial: trial.suggest_float("rate", 0, 1) * trial.suggest_int("depth", 1, 8), n_trials=8)
