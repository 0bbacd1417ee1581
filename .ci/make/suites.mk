# The tests outside the gate.

ALL_CLUSTERS := clusters-core clusters-orchestrator clusters-release
GATE_CLUSTERS := parts-shared-cluster parts-own-clusters
CURRENT_DOCKER := 28
SOAK := soak-parts soak-updates soak-changes soak-faults soak-clusters soak-kernel soak-lasting
CHANGES := $(addprefix tests/cluster/orchestrator/test_, $(addsuffix .py, planned_changes failing_versions single_replica \
  slow_requests healthcheck source_ports traffic_shapes edge http_ingress)) \
  $(addprefix tests/cluster/, test_scale_and_drain.py proxies/test_updates.py proxies/test_advice.py)
# Mutating all that `make mutation` finds takes hours, so `make weekly` runs only these.
WEEKLY_MUTATED := $(addprefix pytest_swarm/, $(addsuffix .py, verdict/judge verdict/claims plugin/ending cluster/dns/ledger \
  $(addprefix analysis/, ledger budget metrics guards) checks/release/judging/experiment_decisions \
  $(addprefix checks/schema/, row_history lost_values row_matches value_search) \
  $(addprefix checks/faults/, check expected_losses redundancy application discrepancies lasting_failures recovery) \
  $(addprefix checks/shutdown/, check confirmation observation))) \
  $(filter-out %/__init__.py %/problems.py %/recorder.py, $(wildcard pytest_swarm/checks/policy/*.py))
FAULTS ?= 20
SEEDS ?= 500
# The current time, so that no two searches run the same seeds.
FIRST_SEED ?= $(shell date +%s)
# The test files in the folders $(2) that use the marker $(1). Collecting the others would add seconds.
MARKED = $(shell grep -rl --include='test_*.py' 'pytest.mark.$(1)' $(2) | sort)

## Run the gate's cluster tests with Docker 28, under both orchestrators, and those with a registry. Needs root.
# The host engine is a temporary one, beside the machine's, with the containerd image store. CI runs it once a week.
clusters-current: environment
	@SWARM_DOCKER_VERSION=$(CURRENT_DOCKER) SWARM_ENGINE=swarmd,docker .ci/with-private-engine $(CURRENT_DOCKER) \
	  make --no-print-directory --keep-going $(GATE_CLUSTERS) clusters-stand-in clusters-own-docker clusters-registry

clusters-stand-in: WITHIN_REPORT := /stand-in
clusters-stand-in: images
	$(CLUSTER) tests/cluster/test_stand_in.py

clusters-own-docker: environment
	$(ON_CLUSTERS) --swarm-nodes=2 tests/cluster/test_own_docker.py

clusters-registry: WITHIN_REPORT := /registry
clusters-registry: images
	$(CLUSTER) -m weekly tests/cluster/test_registry_images.py

## Run `pytest --swarm-nodes=4`: updates, rollbacks, scaling, DNS, failures of nodes and loss budgets.
article: images
	$(CLUSTER)

## Run every cluster test except the soaks and benchmarks. Takes over two hours on two cores.
clusters-all:
	@$(MAKE) --no-print-directory --keep-going $(ALL_CLUSTERS)

## Run the plugin's part of clusters-all.
clusters-core: WITHIN_REPORT := /core
clusters-core: images
	$(CLUSTER) -ra --durations=20 tests/cluster --ignore=tests/cluster/orchestrator --ignore=tests/cluster/release

## Run swarmd's part of clusters-all.
clusters-orchestrator: WITHIN_REPORT := /orchestrator
clusters-orchestrator: images
	$(CLUSTER) -ra --durations=20 tests/cluster/orchestrator tests/article

## Run the release checks' part of clusters-all.
clusters-release: WITHIN_REPORT := /release
clusters-release: images
	$(CLUSTER) -ra --durations=20 tests/cluster/release

## Run the data plane's tests, which clusters-all skips without root. Needs ip, nft and iptables.
clusters-network: environment
	$(ON_CLUSTERS) -ra tests/cluster/orchestrator/network

## Run the demo and an overlay network on nodes whose nft refuses what the kernels of WSL and LinuxKit lack.
clusters-limited: WITHIN_REPORT := /limited
clusters-limited: images
	$(CLUSTER) -p tests.limited_kernel.plugin $(DEMO) tests/cluster/orchestrator/test_limited_kernel.py \
	  tests/cluster/test_stand_in.py

## Search SEEDS new plans for broken updates in the simulation.
search: environment
	.venv/bin/python -m tests.simulation.search --first $(FIRST_SEED) --count $(SEEDS)

## Plant a bug in each of SEEDS new plans, and fail if the policy checker accuses falsely, or misses more than is published.
search-bugs: environment
	.venv/bin/python -m tests.simulation.search --first $(FIRST_SEED) --count $(SEEDS) --bugs

## Mutate the code that decides the verdict, and fail if the quick tests kill under 90 % in a module. OPTIONS=PATH runs a part.
mutation: environment
	@UV_SYSTEM_CERTS=true .venv/bin/uv run --quiet --no-project --python .venv/bin/python \
	  --with-requirements .ci/mutation_versions.txt python -m tests.mutation $(OPTIONS)

## Run ten times the gate's simulation and fuzz cases, the search, the mutation tests, and all tests marked `weekly`.
weekly: images
	SIMULATION_TIMES=10 FUZZ_TIMES=10 $(PYTEST) tests/simulation tests/fuzz
	$(PYTEST) -m weekly tests/unit tests/architecture tests/plugin
	$(CLUSTER) -m weekly $(call MARKED,weekly,tests/cluster tests/article)
	@$(MAKE) --no-print-directory --keep-going clusters-limited search mutation OPTIONS="$(WEEKLY_MUTATED)"

## Run the long and the repeated tests. Takes hours.
# Each part can also run by itself, for example `make soak-faults`.
soak:
	@$(MAKE) --no-print-directory --keep-going $(SOAK)

soak-parts: images browser
	SIMULATION_TIMES=500 FUZZ_TIMES=250 .venv/bin/pytest -m "soak or not soak" tests/unit tests/fuzz tests/simulation tests/plugin

# The article's update, ten times in each update order.
soak-updates: images
	$(CLUSTER) --swarm-repeat=$(TIMES) -m soak tests/cluster/test_rolling_update.py

# All other planned changes, ten times each.
soak-changes: images
	$(CLUSTER) --swarm-repeat=$(TIMES) $(CHANGES)

# Each fault under load, FAULTS times; twenty killed leaders; healthy nodes on an overloaded machine; and twenty minutes
# of clients whose results must stay linearizable while managers fail.
soak-faults: images
	@rm -f $(REPORT)/rows.jsonl
	FAULT_SECONDS=30 $(CLUSTER) --swarm-repeat=$(FAULTS) -m benchmark tests/benchmarks/test_faults.py
	$(CLUSTER) -m benchmark tests/benchmarks/test_failover.py tests/benchmarks/test_false_alarms.py \
	  tests/benchmarks/test_consistency.py

soak-clusters: images
	CHURN_ROUNDS=50 $(CLUSTER) -m "soak or not soak" tests/cluster tests/article tests/recorded

# The gate's cluster tests again, on the guest kernel. The guest has no network, so they first run on the host to
# download what they need.
soak-kernel: clusters
	@$(GUEST) $(REPORT)/kernel env UV_OFFLINE=1 \
	  make --no-print-directory --keep-going $(GATE_CLUSTERS) REPORT=$(REPORT)/kernel

# An hour of updates; no node's resource usage may grow after the first ten minutes. LASTING_SECONDS=600 shortens it.
soak-lasting: images
	$(CLUSTER) -m soak tests/benchmarks/test_lasting.py

.PHONY: clusters-current article clusters-all clusters-core clusters-orchestrator clusters-release clusters-network \
  clusters-limited clusters-stand-in clusters-own-docker clusters-registry search search-bugs mutation weekly soak \
  soak-parts soak-updates soak-changes soak-faults soak-clusters soak-kernel soak-lasting
