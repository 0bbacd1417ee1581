# Start with `make demo`, `make bench` or `make test`; `make help` lists the targets.
# Everything is cached by its content: a second run installs and builds nothing.

SHELL := /bin/bash
.DEFAULT_GOAL := help
NODES ?= 4
REPORT ?= swarm-report
# Load only the named plugins: autoloading all installed ones adds seconds to every process.
PYTEST_ALONE := .venv/bin/pytest --disable-plugin-autoload -p swarm_rollout -p pytest_timeout
PYTEST := $(PYTEST_ALONE) -p hypothesispytest -q
# No test on a cluster uses Hypothesis.
ON_CLUSTERS := $(PYTEST_ALONE)
CLUSTER = $(ON_CLUSTERS) --swarm-nodes=$(NODES) --swarm-report-dir=$(REPORT)$(WITHIN_REPORT)

BENCH_REPORT ?= bench-report
BENCH ?= short
OPTIONS ?=
MESH_REPORT ?= mesh-report
BOTH := $(ON_CLUSTERS) -m benchmark --swarm-nodes=$(NODES) --swarm-engine=swarmd,docker --swarm-report-dir=$(BENCH_REPORT)

# Writes its rows to the folder $(1), and passes $(2) to pytest. An invalid run only leaves out its own row.
LATENCY = rm -f $(1)/rows.jsonl; for turn in $$(seq $(TURNS)); do \
  $(BOTH) --swarm-report-dir=$(1) tests/benchmarks/test_latency.py $(2) || [ $$? = 1 ] || exit; done

SOAK := soak-parts soak-updates soak-changes soak-faults soak-clusters soak-kernel soak-lasting
TIMES ?= 10
CHANGES := $(addprefix tests/cluster/orchestrator/test_, $(addsuffix .py, planned_changes failing_versions single_replica \
  slow_requests healthcheck source_ports traffic_shapes edge http_ingress)) \
  $(addprefix tests/cluster/, test_scale_and_drain.py proxies/test_updates.py proxies/test_advice.py)
TURNS ?= 5
FAULTS ?= 20
MESH_PROXIES := (traefik or nginx) and first and not volume and not two
# Runs a command on a guest kernel that has IPVS.
GUEST := .venv/bin/python -m tests.benchmarks.mesh.guest
# The guest's exit status after Ctrl-C. `bench-mesh` checks it, or its loop would continue with the next part.
INTERRUPTED := 130
MESH := mesh-article mesh-changes mesh-proxies mesh-names mesh-latency

# The type checker's cache is shared by all clones and by the test of the examples: most of its time goes to
# dependencies.
CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/pytest-swarm-rollout
export MYPY_CACHE_DIR ?= $(CACHE)/types

# Hypothesis's cache of Unicode data and our constants is shared too: rebuilding it costs each process five seconds.
export HYPOTHESIS_STORAGE_DIRECTORY ?= $(CACHE)/hypothesis
# Otherwise Hypothesis imports trio, which no test uses.
export HYPOTHESIS_NO_PLUGINS := 1

# With this variable set, every test process would compile all modules again. That takes a fifth of the checks' time.
unexport PYTHONDONTWRITEBYTECODE

# The gate (`make test`) runs in parallel parts of about equal duration, one for each group of folders. With xdist
# alone, every worker would collect all tests, which takes a quarter longer.
# The parts that mostly wait come first, and those that compute follow, so that no core is idle at the end. The commands
# and the manager's part time real processes, which stall for seconds while the clusters boot: they start later.
PARTS := parts-load parts-others parts-api parts-whole parts-commands parts-manager parts-plugin parts-skew
# Linux may give all containers together the CPU share of one process. Beside all parts at normal priority, the clusters
# would get a tenth of a core, and their updates would time out. So fewer parts run at once, and at a lower priority.
CHECK_JOBS ?= 4
$(PARTS) lint: SHELL := nice -n 5 $(SHELL)
# Docker Compose runs hundreds of times, for some milliseconds. Go's collector and threads would add a fifth to that.
$(PARTS): export GOGC := off
$(PARTS): export GOMAXPROCS := 1
# macOS has make 3.81, which cannot keep the output of parallel parts apart.
OUTPUT_SYNC := $(if $(filter output-sync,$(.FEATURES)),--output-sync=target)
NOT_WEEKLY := -m "not weekly"
# These tests mostly wait, so they run on several xdist workers.
COMMANDS := tests/unit/pytest_swarm/cli
LOAD := $(addprefix tests/unit/,pytest_swarm/load pytest_swarm/measure pytest_swarm/test_ruler.py workloads)
PLUGIN := tests/unit/pytest_swarm
SKEW := tests/unit/pytest_swarm/release/skew
SHUTDOWN := tests/unit/pytest_swarm/shutdown
API := tests/fuzz tests/unit/api tests/unit/executor tests/unit/raft
MANAGER := $(addprefix tests/unit/,admission assignments control manager state)
CLUSTERS := clusters-shared clusters-own
ALL_CLUSTERS := clusters-core clusters-orchestrator clusters-release
CURRENT_DOCKER := 28
# Tests that boot their own small clusters, or need none. All others share one.
OWN := $(addprefix tests/cluster/, test_cluster_command.py release/test_example.py release/test_tunnel.py)
# The test files in the folders $(2) that use the marker $(1). Collecting the others would add seconds to each process.
MARKED = $(shell grep -rl --include='test_*.py' 'pytest.mark.$(1)' $(2) | sort)
GATE = $(call MARKED,gate,tests/cluster tests/article)

# An update, DNS and a leader failover: three of the tests of `pytest --swarm-nodes=4`.
DEMO := $(addprefix tests/cluster/,test_rolling_update.py::test_the_article_loses_nothing \
  test_dns.py::test_dns_during_an_update test_failover.py::test_leader_failover)

SHOP := examples/shop
# Prints the command $(1) as a user would type it, and runs it in the shop's folder with .venv activated.
IN_SHOP = printf '\n%s\n' "\$$ $(1)" && (source .venv/bin/activate && cd $(SHOP) && $(1))
SKEW_SHOP = swarm-rollout skew compose.yml --image shop:$(1) --run 'pytest tests'

.PHONY: help setup example example-breaking example-corrected example-images \
  demo test checks parts $(PARTS) clusters $(CLUSTERS) clusters-current article clusters-all $(ALL_CLUSTERS) \
  clusters-network clusters-limited weekly soak $(SOAK) \
  bench bench-publish bench-latency bench-parts bench-proxies bench-deploys bench-releases bench-pull-requests bench-shutdown \
  bench-mesh $(MESH) lint environment lock lock-lowest reference images package browser clean

## List the main targets.
help:
	@awk '/^## / { text = substr($$0, 4) } /^[a-z-]+:/ && text { printf "%-22s %s\n", substr($$1, 1, length($$1) - 1), text; text = "" }' Makefile

## Test an update, DNS and a leader failover under load, on four nodes.
demo: images
	@$(CLUSTER) $(DEMO)

## Compare swarmd and Docker's swarm mode in five minutes. OPTIONS go to `swarm-rollout bench`.
bench: images
	@.venv/bin/swarm-rollout bench --nodes $(NODES) --report-dir $(BENCH_REPORT) $(OPTIONS)

## Create the virtual environment and the images, and run nothing.
setup: images

## Run `skew` on two releases of examples/shop: shop:2 must fail, and shop:3 must pass.
example: example-breaking example-corrected
	@printf '%s\n' "" "As expected, shop:2 failed and shop:3 passed. To repeat a command, first run:" \
	  "  source .venv/bin/activate && cd $(SHOP)"

# An error also exits with 1, so the report must confirm that the release was tested.
example-breaking: example-images
	@rm -f $(SHOP)/swarm-report/summary.json
	@$(call IN_SHOP,$(call SKEW_SHOP,2)); status=$$?; \
	[ $$status = 1 ] && grep -qs '"over-budget"' $(SHOP)/swarm-report/summary.json \
	  || { echo "skew did not find the break in shop:2 (exit status $$status): see its output above" >&2; exit 1; }

# The report has its own folder, so that it does not replace the report of shop:2.
example-corrected: example-images
	@$(call IN_SHOP,$(call SKEW_SHOP,3) --report-dir swarm-report/corrected)

## Build shop:1, shop:2 and shop:3, without a registry.
example-images: environment
	@.venv/bin/python $(SHOP)/build_images.py

## Run the gate: the checks, and the tests marked `gate` on real clusters.
test: environment
	@echo "The checks, the tests without a cluster and those with one run side by side. Each prints when it ends."
	@$(MAKE) --no-print-directory -j clusters checks

## Run the linters, and the tests that need neither Docker nor a network.
checks: environment
	@$(MAKE) --no-print-directory $(OUTPUT_SYNC) -j $(CHECK_JOBS) $(PARTS) lint

# The same without the linters.
parts: $(PARTS)

parts-commands: environment
	$(PYTEST) $(NOT_WEEKLY) -p xdist -n 3 --dist worksteal $(COMMANDS)

parts-load: environment
	$(PYTEST) $(NOT_WEEKLY) $(LOAD)

parts-plugin: environment
	$(PYTEST) $(NOT_WEEKLY) $(PLUGIN) $(addprefix --ignore=, $(COMMANDS) $(LOAD) $(SKEW) $(SHUTDOWN))

parts-skew: environment
	$(PYTEST) $(NOT_WEEKLY) $(SKEW)

parts-api: environment
	$(PYTEST) $(NOT_WEEKLY) -p schemathesis $(API)

parts-manager: environment
	$(PYTEST) $(NOT_WEEKLY) $(MANAGER) $(SHUTDOWN)

parts-others: environment
	$(PYTEST) $(NOT_WEEKLY) tests/unit $(addprefix --ignore=, $(LOAD) $(PLUGIN) $(API) $(MANAGER))

parts-whole: environment
	$(PYTEST_ALONE) -q $(NOT_WEEKLY) tests/architecture tests/simulation tests/plugin

clusters: images
	@$(MAKE) --no-print-directory $(OUTPUT_SYNC) -j 2 $(CLUSTERS)

# Three nodes are the minimum for a leader failover. Worker nodes are covered by `clusters-own`.
clusters-shared: NODES := 3
clusters-shared: images
	$(CLUSTER) -q -m gate --durations=5 $(filter-out $(OWN), $(GATE))

clusters-own: WITHIN_REPORT := /own
clusters-own: images
	$(CLUSTER) -q -m gate --durations=5 $(filter $(OWN), $(GATE))

## Run the gate's cluster tests with Docker 28, under both orchestrators. Needs root.
# The host engine is a temporary one, beside the machine's, with the containerd image store. CI runs it once a week.
# Without IPVS, Docker's swarm mode needs a node for each replica, so three nodes are too few.
clusters-current: environment
	@SWARM_DOCKER_VERSION=$(CURRENT_DOCKER) SWARM_ENGINE=swarmd,docker .ci/with-private-engine $(CURRENT_DOCKER) \
	  make --no-print-directory --keep-going $(CLUSTERS) NODES=4

## Run `pytest --swarm-nodes=4`: updates, scaling, DNS, leader failover and loss budgets.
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
	$(CLUSTER) -p tests.limited_kernel.plugin $(DEMO) tests/cluster/orchestrator/test_limited_kernel.py

## Run ten times the gate's simulation and fuzz cases, and all tests marked `weekly`.
weekly: images
	SIMULATION_TIMES=10 FUZZ_TIMES=10 $(PYTEST) -p schemathesis tests/simulation tests/fuzz
	$(PYTEST) -m weekly tests/unit tests/architecture tests/plugin
	$(CLUSTER) -m weekly $(call MARKED,weekly,tests/cluster tests/article)
	@$(MAKE) --no-print-directory clusters-limited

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
	  make --no-print-directory --keep-going $(CLUSTERS) REPORT=$(REPORT)/kernel

# An hour of updates; no node's resource usage may grow after the first ten minutes. LASTING_SECONDS=600 shortens it.
soak-lasting: images
	$(CLUSTER) -m soak tests/benchmarks/test_lasting.py

## Rewrite docs/benchmarks/results.md: losses, DNS and costs. Takes an hour, and needs wrk.
# A failure leaves the page as it is. BENCH=full tries all pairs of settings, and takes hours.
bench-publish: images
	@rm -f $(BENCH_REPORT)/rows.jsonl
	.venv/bin/swarm-rollout bench --nodes $(NODES) --repeat 3 --report-dir $(BENCH_REPORT)/suite
	BENCH=$(BENCH) $(BOTH) $(addprefix tests/benchmarks/test_,matrix.py costs.py published_ports.py shared_connections.py)
	$(BOTH) --swarm-repeat=3 tests/benchmarks/test_names.py
	.venv/bin/python -m tests.benchmarks.suite_page $(BENCH_REPORT)/suite
	.venv/bin/python -m tests.benchmarks.results $(BENCH_REPORT) --write docs/benchmarks/results.md \
	  --command "make bench-publish$(patsubst %, BENCH=%,$(filter-out short,$(BENCH)))"

## Rewrite the latency section of docs/benchmarks/results.md.
# The orchestrators take TURNS turns, on a quiet and on a busy machine.
bench-latency: images
	@$(call LATENCY,$(BENCH_REPORT)/latency)
	@.venv/bin/python -m tests.benchmarks.latency_page $(BENCH_REPORT)/latency

# The benchmarks that are not part of docs/benchmarks/results.md. Each writes its figures to the report folder.
bench-parts: images
	$(CLUSTER) -m benchmark \
	  $(addprefix tests/benchmarks/test_,agents.py keep_alive.py long_runs.py overhead.py replaced_tasks.py ruler.py scale.py statement_log.py workers.py)

## Rewrite the proxy section of docs/benchmarks/results.md: losses behind Traefik, nginx, haproxy and Caddy.
# PROXY=traefik measures only that one. An interrupted run keeps its results so far.
bench-proxies: images
	@status=0; for proxy in $(or $(PROXY),traefik nginx haproxy caddy); do \
	  REMARK='$(REMARK)' $(BOTH) tests/cluster/proxies/test_comparison.py -k "$$proxy" || status=$$?; \
	  .venv/bin/python -m tests.cluster.proxies.page; \
	done; exit $$status

## Rewrite docs/benchmarks/deploys.md: the requests that single-machine deploy methods lose. Takes an hour.
# Each runs TIMES times; DEPLOY=nginx measures only that one. REMARK adds a note about the machine to the page.
bench-deploys: images
	@TIMES=$(TIMES) REMARK='$(REMARK)' $(BOTH) tests/benchmarks/deploys $(if $(DEPLOY),-k '$(DEPLOY)'); status=$$?; \
	.venv/bin/python -m tests.benchmarks.deploys.page && exit $$status

## Rewrite docs/benchmarks/releases.md: `skew` on releases of real applications. Takes hours, and needs micromamba.
# PAIR=wagtail checks only those pairs. REMARK adds a note about the machine to the page.
bench-releases: images browser
	.venv/bin/python -m tests.benchmarks.releases $(PAIR) --times $(TIMES) --remark '$(REMARK)'

## Run the README's release test on 40 harmful and ordinary pull requests. Takes two hours, and needs root.
# OPTIONS='--stack bookshop 03' runs only that case.
bench-pull-requests: images
	.venv/bin/python -m tests.benchmarks.pull_requests --output $(BENCH_REPORT)/pull-requests $(OPTIONS)

## Rewrite the tables of docs/benchmarks/shutdown.md. Takes three hours, and needs root and micromamba.
bench-shutdown: images
	@rm -f $(BENCH_REPORT)/shutdown/rows.jsonl
	.venv/bin/python -m tests.benchmarks.shutdown.slow_request
	.venv/bin/python -m tests.benchmarks.shutdown.paused_database
	@# A wrong verdict is a result, and goes into the table.
	for tests in applications programs servers; do $(ON_CLUSTERS) -s -m benchmark --swarm-nodes=1 --swarm-engine=docker \
	  --swarm-report-dir=$(BENCH_REPORT)/shutdown tests/benchmarks/shutdown/test_$$tests.py || [ $$? = 1 ] || exit; done
	.venv/bin/python -m tests.benchmarks.shutdown.page $(BENCH_REPORT)/shutdown
	$(ON_CLUSTERS) -s -m benchmark --swarm-nodes=3 --swarm-engine=swarmd,docker tests/benchmarks/shutdown/test_cost.py

## Rewrite docs/benchmarks/mesh.md: both orchestrators on a guest kernel with IPVS. Takes two hours.
# PART=article measures only that part. An interrupted run keeps its results so far. REMARK adds a note about the
# machine to the page.
bench-mesh: images
	@echo "All five parts take two hours; the article's run is the first, and takes 35 minutes."
	@.venv/bin/python -m tests.benchmarks.mesh.downloads
	@# Check that the guest boots before deleting the previous results.
	@$(GUEST) $(MESH_REPORT)/trial true
	@status=0; for part in $(or $(PART),article changes proxies names latency); do \
	  rm -rf $(MESH_REPORT)/$$part; \
	  $(GUEST) $(MESH_REPORT)/$$part make --no-print-directory mesh-$$part \
	    BENCH_REPORT=$(MESH_REPORT)/$$part TIMES=$(TIMES) TURNS=$(TURNS) || status=$$?; \
	  echo '$(REMARK)' >$(MESH_REPORT)/$$part/remark; \
	  .venv/bin/python -m tests.benchmarks.mesh.page $(MESH_REPORT); \
	  [ $$status != $(INTERRUPTED) ] || break; \
	done; echo "after $$((SECONDS / 60)) minutes, docs/benchmarks/mesh.md has what was measured"; exit $$status

# These run in the guest.
mesh-article:
	$(BOTH) --swarm-repeat=$(TIMES) tests/benchmarks/mesh

mesh-changes:
	BENCH=planned $(BOTH) tests/benchmarks/test_matrix.py

mesh-proxies:
	MEASURED=$(BENCH_REPORT)/measured REQUESTS=2000 $(BOTH) tests/cluster/proxies/test_comparison.py -k "$(MESH_PROXIES)"

mesh-names:
	$(BOTH) tests/benchmarks/test_names.py

mesh-latency:
	$(call LATENCY,$(BENCH_REPORT),-k "mesh and quiet")

## Run ruff and mypy.
lint: environment
	.venv/bin/ruff check .
	.venv/bin/ruff format --check .
	.venv/bin/mypy

# Create the virtual environment, or update it if pyproject.toml or a locked version has changed.
environment:
	@.ci/set-up

## Lock the newest versions of all dependencies: of the environment, the nodes and the load container.
lock: environment
	@.ci/lock-versions

# Lock the lowest versions that pyproject.toml allows, to test those bounds. Do not commit the result.
lock-lowest: environment
	@.ci/lock-versions lowest

## Regenerate the reference pages and the schema of summary.json from the code.
reference: environment
	@.venv/bin/python -m tests.summary_schema
	@.venv/bin/python -m tests.reference

## Build swarmd as a Debian package, to install on your own machines: docs/own-machines.md.
package: environment
	@.venv/bin/python -m pytest_swarm.cluster.images.debian_package dist

# Build the images of the nodes and of the sample service.
images: environment
	@.venv/bin/python -m pytest_swarm.cluster.lifecycle.preflight

# Install the browser for the tests of report.html.
browser:
	@.ci/set-up-browser

## Remove what crashed runs left behind in Docker. The images stay, because they are the cache.
clean: environment
	@.venv/bin/pytest-swarm-cleanup
