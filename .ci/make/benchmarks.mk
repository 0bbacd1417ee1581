# The measurements of docs/results.md, and of the README.md beside each benchmark.

BENCH ?= short
MESH_REPORT ?= mesh-report
BOTH := $(ON_CLUSTERS) -m benchmark --swarm-nodes=$(NODES) --swarm-engine=swarmd,docker --swarm-report-dir=$(BENCH_REPORT)

# Writes its rows to the folder $(1), and passes $(2) to pytest. An invalid run only leaves out its own row.
LATENCY = rm -f $(1)/rows.jsonl; for turn in $$(seq $(TURNS)); do \
  $(BOTH) --swarm-report-dir=$(1) tests/benchmarks/test_latency.py $(2) || [ $$? = 1 ] || exit; done

TURNS ?= 5
MESH_PROXIES := (traefik or nginx) and first and not volume and not two
# The guest's exit status after Ctrl-C. `bench-mesh` checks it, or its loop would continue with the next part.
INTERRUPTED := 130
MESH := mesh-article mesh-changes mesh-proxies mesh-names mesh-latency

## Measure the benchmark suite three times, and rewrite its tables in docs/results.md and README.md.
bench-suite: images
	.venv/bin/swarm-rollout bench --nodes $(NODES) --repeat 3 --report-dir $(BENCH_REPORT)/suite
	.venv/bin/python -m tests.benchmarks.suite_page $(BENCH_REPORT)/suite

## Also rewrite tests/benchmarks/orchestrators.md: losses, DNS and costs. Takes an hour, and needs wrk.
# A failure leaves the page as it is. BENCH=full tries all pairs of settings, and takes hours.
bench-publish: bench-suite
	@rm -f $(BENCH_REPORT)/rows.jsonl
	BENCH=$(BENCH) $(BOTH) $(addprefix tests/benchmarks/test_,matrix.py costs.py published_ports.py shared_connections.py)
	$(BOTH) --swarm-repeat=3 tests/benchmarks/test_names.py
	.venv/bin/python -m tests.benchmarks.results $(BENCH_REPORT) --write tests/benchmarks/orchestrators.md \
	  --command "make bench-publish$(patsubst %, BENCH=%,$(filter-out short,$(BENCH)))"

## Rewrite the latency section of tests/benchmarks/orchestrators.md.
# The orchestrators take TURNS turns, on a quiet and on a busy machine.
bench-latency: images
	@$(call LATENCY,$(BENCH_REPORT)/latency)
	@.venv/bin/python -m tests.benchmarks.latency_page $(BENCH_REPORT)/latency

## Time a test of one update, step by step, beside an earlier commit. Takes six minutes.
# OPTIONS='scenarios' times `pytest --swarm-nodes=4` instead, in half an hour. OPTIONS='--base REF' names the commit.
bench-session: images
	@.venv/bin/python -m tests.benchmarks.session_time $(OPTIONS)

## Time each phase of a release at ten times the usual size, through pytest and check. Takes an hour.
# OPTIONS='usual tasks --through pytest' selects runs.
bench-sizes: images
	@.venv/bin/python -m tests.benchmarks.sizes $(OPTIONS)

## Count the losses of ten keep-alive clients in TIMES updates and scalings, and time each. Needs root.
# It also needs ab, Go, a JDK, nginx and Node.js. OPTIONS='--swarm-engine=swarmd -k "not tls"' selects runs.
bench-keep-alive: images
	TIMES=$(TIMES) $(BOTH) -rs tests/benchmarks/test_keep_alive.py $(OPTIONS)

# The benchmarks that write no page. Each writes its figures to the report folder.
bench-parts: images
	$(CLUSTER) -m benchmark \
	  $(addprefix tests/benchmarks/test_,agents.py diagnosis_cost.py followed_rows.py long_runs.py masking_cost.py overhead.py replaced_tasks.py ruler.py scale.py statement_log.py workers.py)

## Rewrite tests/cluster/proxies/README.md: losses behind Traefik, nginx, haproxy and Caddy.
# PROXY=traefik measures only that one. An interrupted run keeps its results so far.
bench-proxies: images
	@status=0; for proxy in $(or $(PROXY),traefik nginx haproxy caddy); do \
	  REMARK='$(REMARK)' $(BOTH) tests/cluster/proxies/test_comparison.py -k "$$proxy" || status=$$?; \
	  .venv/bin/python -m tests.cluster.proxies.page; \
	done; exit $$status

## Rewrite tests/benchmarks/deploys/README.md: the requests that single-machine deploy methods lose. Takes an hour.
# Each runs TIMES times; DEPLOY=nginx measures only that one. REMARK adds a note about the machine to the page.
bench-deploys: images
	@TIMES=$(TIMES) REMARK='$(REMARK)' $(BOTH) tests/benchmarks/deploys $(if $(DEPLOY),-k '$(DEPLOY)'); status=$$?; \
	.venv/bin/python -m tests.benchmarks.deploys.page && exit $$status

## Rewrite tests/benchmarks/releases/README.md: `skew` on releases of real applications. Takes hours, and needs micromamba.
# PAIR=wagtail checks only those pairs. REMARK adds a note about the machine to the page.
bench-releases: images browser
	.venv/bin/python -m tests.benchmarks.releases $(PAIR) --times $(TIMES) --remark '$(REMARK)'

## Run the README's release test on 101 harmful and ordinary pull requests. Takes about five hours, and needs root.
# OPTIONS='--stack bookshop 03' runs only that case.
bench-pull-requests: images
	.venv/bin/python -m tests.benchmarks.pull_requests --output $(BENCH_REPORT)/pull-requests $(OPTIONS)

## Run the README's release test on correct and faulty releases with real job libraries. Needs root.
# Their queues are in Redis, RabbitMQ or a database table. OPTIONS='rq arq/correct' runs only those cases.
bench-jobs: images
	.venv/bin/python -m tests.benchmarks.jobs --output $(BENCH_REPORT)/jobs $(OPTIONS)

## Rewrite the tables of tests/benchmarks/shutdown/README.md. Takes three hours, and needs root and micromamba.
bench-shutdown: images
	@rm -f $(BENCH_REPORT)/shutdown/rows.jsonl
	.venv/bin/python -m tests.benchmarks.shutdown.slow_request
	.venv/bin/python -m tests.benchmarks.shutdown.paused_database
	@# A wrong verdict is a result, and goes into the table.
	for tests in applications programs servers; do $(ON_CLUSTERS) -s -m benchmark --swarm-nodes=1 --swarm-engine=docker \
	  --swarm-report-dir=$(BENCH_REPORT)/shutdown tests/benchmarks/shutdown/test_$$tests.py || [ $$? = 1 ] || exit; done
	.venv/bin/python -m tests.benchmarks.shutdown.page $(BENCH_REPORT)/shutdown
	$(ON_CLUSTERS) -s -m benchmark --swarm-nodes=3 --swarm-engine=swarmd,docker tests/benchmarks/shutdown/test_cost.py

## Rewrite tests/benchmarks/mesh/README.md: both orchestrators on a guest kernel with IPVS. Takes two hours.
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
	done; echo "after $$((SECONDS / 60)) minutes, tests/benchmarks/mesh/README.md has what was measured"; exit $$status

## Rewrite the stand-in's section of tests/benchmarks/mesh/README.md: the planned changes with IPVS and with nftables.
# Both run on the guest kernel, which takes an hour with NODES=2 on two idle cores. Fails unless all but one change agree.
bench-stand-in: images
	@rm -rf $(MESH_REPORT)/ipvs $(MESH_REPORT)/nftables
	$(GUEST) $(MESH_REPORT)/ipvs make --no-print-directory mesh-docker BENCH_REPORT=$(MESH_REPORT)/ipvs
	$(GUEST) --without-ipvs $(MESH_REPORT)/nftables make --no-print-directory mesh-docker BENCH_REPORT=$(MESH_REPORT)/nftables
	.venv/bin/python -m tests.benchmarks.mesh.stand_in $(MESH_REPORT)

# These run in the guest.
mesh-docker:
	BENCH=planned $(BOTH) --swarm-engine=docker tests/benchmarks/test_matrix.py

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

.PHONY: bench-suite bench-publish bench-latency bench-session bench-sizes bench-keep-alive bench-parts bench-proxies bench-deploys \
  bench-releases bench-pull-requests bench-jobs bench-shutdown bench-mesh bench-stand-in mesh-docker mesh-article mesh-changes \
  mesh-proxies mesh-names mesh-latency
