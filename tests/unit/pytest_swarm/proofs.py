"""Gives a cause in a test the proof that the diagnosis would have found for it."""

from __future__ import annotations

import dataclasses

from pytest_swarm.analysis.causes.advice import VAGUE_CAUSES, Cause
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.causes.proof import Source


def proof_for(cause, advice="", settings=()):
    if cause in (*VAGUE_CAUSES, Cause.REJECTED, Cause.DURING_MIGRATION, Cause.HANGS):
        return None
    source = Source.RESPONSES if cause.skew else Source.TASKS
    return source("seen", "").with_fix(advice, settings)


def found(cause, count, requests, advice, settings=(), **fields):
    return LossCause(cause, count, requests, proof_for(cause, advice, settings), **fields)


def revised(finding, **fields):
    """As `dataclasses.replace`, which also takes `advice` and `settings`."""
    advice = fields.pop("advice", finding.advice)
    settings = fields.pop("settings", finding.settings)
    proof = None if fields.get("rests_on_timing") else proof_for(fields.get("cause", finding.cause), advice, settings)
    return dataclasses.replace(finding, proof=proof, **fields)
