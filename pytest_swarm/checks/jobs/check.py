"""Adds the jobs to a verdict. The sweeps observe them, because their tasks cause the jobs."""

from pytest_swarm.checks.jobs.problems import JobExplainer
from pytest_swarm.measure.check import Check


class JobsCheck(Check):
    explainers = (JobExplainer(),)
