# How `make test` divides its work.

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
SKEW := tests/unit/pytest_swarm/skew
SHUTDOWN := tests/unit/pytest_swarm/shutdown
API := tests/fuzz tests/unit/api tests/unit/executor tests/unit/raft
MANAGER := $(addprefix tests/unit/,admission assignments control manager state)
CLUSTERS := clusters-shared clusters-own
# Tests that boot their own small clusters, or need none. All others share one.
OWN := $(addprefix tests/cluster/, test_cluster_command.py release/test_example.py release/test_tunnel.py)
# The test files in the folders $(2) that use the marker $(1). Collecting the others would add seconds to each process.
MARKED = $(shell grep -rl --include='test_*.py' 'pytest.mark.$(1)' $(2) | sort)
GATE = $(call MARKED,gate,tests/cluster tests/article)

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

.PHONY: parts parts-commands parts-load parts-plugin parts-skew parts-api parts-manager parts-others parts-whole \
  clusters clusters-shared clusters-own
