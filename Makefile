# Start with `make demo`, `make bench` or `make test`; `make help` lists the targets.
# Everything is cached by its content: a second run installs and builds nothing.

SHELL := /bin/bash
.DEFAULT_GOAL := help
NODES ?= 4
REPORT ?= swarm-report
# Load only the named plugins: autoloading all installed ones adds seconds to every process.
PYTEST_ALONE := .venv/bin/pytest --disable-plugin-autoload -p swarm_rollout -p pytest_timeout
PYTEST := $(PYTEST_ALONE) -p hypothesispytest -p syrupy -q
# No test on a cluster uses Hypothesis.
ON_CLUSTERS := $(PYTEST_ALONE)
CLUSTER = $(ON_CLUSTERS) --swarm-nodes=$(NODES) --swarm-report-dir=$(REPORT)$(WITHIN_REPORT)

BENCH_REPORT ?= bench-report
OPTIONS ?=
TIMES ?= 10
# Runs a command on a guest kernel that has IPVS.
GUEST := .venv/bin/python -m tests.benchmarks.mesh.guest

# An update under a Locust file, DNS and a leader failover: three of the tests of `pytest --swarm-nodes=4`.
DEMO := $(addprefix tests/cluster/,test_rolling_update.py::test_a_locust_file_loses_nothing \
  test_dns.py::test_dns_during_an_update test_failover.py::test_leader_failover)

include .ci/make/gate.mk .ci/make/suites.mk .ci/make/benchmarks.mk .ci/make/example.mk .ci/make/packages.mk

help: LISTED := Makefile
help-all: LISTED := $(MAKEFILE_LIST)
help help-all:
	@awk '/^## / { text = substr($$0, 4) } /^[a-z-]+:/ && text { printf "%-22s %s\n", substr($$1, 1, length($$1) - 1), text; text = "" }' $(LISTED)
	@[ $@ = help-all ] || printf '\n%s\n' "make help-all adds the long tests, the benchmarks and the packages."

## Test an update under a Locust file, DNS and a leader failover, on four nodes.
demo: images
	@$(CLUSTER) $(DEMO)

## Compare swarmd and Docker's swarm mode. OPTIONS go to `swarm-rollout bench`.
bench: images
	@.venv/bin/swarm-rollout bench --nodes $(NODES) --report-dir $(BENCH_REPORT) $(OPTIONS)

## Create the virtual environment and the images, and run nothing.
setup: images

## Run `skew` on two releases of examples/shop: shop:2 must fail, and shop:3 must pass.
example: example-breaking example-corrected
	@printf '%s\n' "" "As expected, shop:2 failed and shop:3 passed. To repeat a command, first run:" \
	  "  source .venv/bin/activate && cd $(SHOP)"

## Run the quick gate: the linters, the tests without sockets and subprocesses, and two on a real cluster.
test: environment
	@$(GATE) --tier quick clusters checks lint

## Run the rest of the gate: the tests marked `integration`. CI runs it after `make test`.
integration: environment
	@$(GATE) --tier integration clusters checks lint

## Run the linters, and the tests that need neither Docker nor a network.
checks: environment
	@$(GATE) checks lint

## Run ruff, import-linter and mypy.
lint: environment
	.venv/bin/ruff check .
	.venv/bin/ruff format --check .
	.venv/bin/lint-imports --no-cache --no-logo
	.venv/bin/mypy

# Create the virtual environment, or update it if pyproject.toml or a locked version has changed.
environment:
	@.ci/set-up

## Regenerate the reference of the API, the commands and the findings, and the schema of summary.json, from the code.
reference: environment
	@.venv/bin/python -m tests.manual.summary_schema
	@.venv/bin/python -m tests.manual.reference

## Build the manual as a site, in build/site. A broken link fails it.
site: environment
	@UV_SYSTEM_CERTS=true .venv/bin/uv tool run --quiet --with-requirements .ci/site_versions.txt mkdocs build

# Build the images of the nodes and of the sample service.
images: environment
	@.venv/bin/python -m pytest_swarm.cluster.lifecycle.preflight

## Remove what crashed runs left behind in Docker. The images stay, because they are the cache.
clean: environment
	@.venv/bin/swarm-rollout cluster prune

.PHONY: help help-all demo bench setup example test integration checks lint environment reference site images clean
