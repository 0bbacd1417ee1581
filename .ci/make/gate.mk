# The settings of `make test` and `make integration`. tests/gate/parts.py divides their work.

GATE := .venv/bin/python -m tests.gate --report $(REPORT) $(CHECK_JOBS:%=--jobs %) $(GATE_NODES:%=--nodes %)

# `make lint` uses the cache of the gate's part. It serves all clones, because most of mypy's time goes to dependencies.
export MYPY_CACHE_DIR ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/pytest-swarm-rollout/gate/lint/mypy

# Otherwise Hypothesis imports trio, which no test uses.
export HYPOTHESIS_NO_PLUGINS := 1

# With this variable set, every test process would compile all modules again. That takes a fifth of the checks' time.
unexport PYTHONDONTWRITEBYTECODE

## Run the gate's tests that need no Docker. `make parts-NAME` runs one part.
parts: parts-checks

## Run the gate's tests on real clusters.
clusters: parts-clusters

parts-%: environment
	@$(GATE) $*

.PHONY: parts clusters
