name: ci

on:
  push:
    branches: [main] # other branches run as pull requests
  pull_request:
  schedule:
    - cron: "17 3 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # Updates, scaling, DNS, leader failover and loss budgets, on four nodes.
  scenarios:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 25
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: make setup PYTHON=python3.13
      - run: .venv/bin/pytest --swarm-nodes=4 --swarm-report-dir=swarm-report
        timeout-minutes: 15
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: swarm-report-scenarios
          path: swarm-report
          if-no-files-found: ignore

  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.12", "3.13", "3.14"]
        versions: [locked]
        include:
          - python: "3.11"
            versions: lowest
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # some tests compare with earlier versions of the code
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      # Without this module, Docker's routing mesh would be measured with a stand-in.
      - run: sudo modprobe ip_vs
      - if: matrix.versions == 'locked'
        run: make test PYTHON=python${{ matrix.python }}
        timeout-minutes: 10
      - if: matrix.versions == 'locked'
        run: make integration PYTHON=python${{ matrix.python }}
        timeout-minutes: 15
      # Without the linters: the type annotations follow the locked versions.
      - if: matrix.versions == 'lowest'
        run: make lock-lowest && make -j 2 parts clusters
        timeout-minutes: 15
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: swarm-report-python-${{ matrix.python }}-${{ matrix.versions }}
          path: swarm-report
          if-no-files-found: ignore
      - if: always()
        run: make clean

  site:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v6
      - run: make site
        env:
          REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}
      - uses: actions/upload-artifact@v6
        with:
          name: site
          path: build/site

  all-clusters:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        part: [core, orchestrator, release]
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the tests of upgrades run earlier versions of the code
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: sudo modprobe ip_vs
      - run: make clusters-${{ matrix.part }} PYTHON=python3.13
        timeout-minutes: 150
      - if: ${{ !cancelled() && matrix.part == 'core' }}
        run: make bench
        timeout-minutes: 15
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: swarm-report-clusters-${{ matrix.part }}
          path: |
            swarm-report
            bench-report
          if-no-files-found: ignore

  # These tests create network namespaces, so `all-clusters`, which is not root, skips them.
  data-plane:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: sudo apt-get update && sudo apt-get install -y iproute2 iptables nftables
      - run: sudo modprobe br_netfilter
      - run: make environment PYTHON=python3.13
      - run: sudo make clusters-network

  # All dependencies are locked. This weekly job tests their latest versions.
  newest-versions:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 110
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # some tests compare with earlier versions of the code
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: sudo modprobe ip_vs
      - run: make lock
      - run: make --keep-going test integration
        timeout-minutes: 20
      # The tests that the gate omits. They run even if the latest versions broke the previous step.
      - if: ${{ !cancelled() }}
        run: make weekly
        timeout-minutes: 75
      # Check that the simulations detect deliberately injected bugs.
      - if: ${{ !cancelled() }}
        run: .venv/bin/pytest -m soak tests/simulation
        timeout-minutes: 15
      - if: always()
        run: git diff pytest_swarm/cluster/images/locked_versions.txt

  # Unlike `make weekly`, this judges only the policy checker.
  planted-bugs:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: make search-bugs PYTHON=python3.13

  # The load generator patches private names of Locust. Unlike the job above, this one shows that Locust is the cause.
  newest-locust:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: make lock-locust && git diff pytest_swarm/cluster/images/locked_versions.txt
      - run: make environment && .venv/bin/python -m tests.gate load measure
      - run: .venv/bin/pytest -m "weekly or soak" tests/unit/workloads
      - run: .venv/bin/pytest --swarm-nodes=1 tests/cluster/test_own_locustfile.py

  # Docker 28 with the containerd image store on the host, Docker 28 in the nodes, and a registry on the loopback.
  current-docker:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 50
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: sudo apt-get update && sudo apt-get install -y debian-archive-keyring slirp4netns
      - run: sudo modprobe ip_vs
      - run: make environment PYTHON=python3.13
      - run: sudo make clusters-current
        timeout-minutes: 40
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: swarm-report-current-docker
          path: swarm-report
          if-no-files-found: ignore

  # The article's experiment with both orchestrators, on a kernel that has Docker's routing mesh.
  mesh:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: sudo apt-get update && sudo apt-get install -y bc flex bison debian-archive-keyring
      # The kernel takes ten minutes to build.
      - uses: actions/cache@v5
        with:
          path: ~/.cache/pytest-swarm-rollout/linux-*
          key: linux-${{ hashFiles('tests/benchmarks/mesh/kernel.*') }}
      - run: make bench-mesh PART=article
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: mesh-report
          path: |
            mesh-report
            tests/benchmarks/mesh/README.md
          if-no-files-found: ignore

  # An example of the reusable workflow: rolling updates with a loss budget, compared with the main branch.
  loss-budget:
    if: github.event_name != 'schedule'
    uses: ./.github/workflows/gate.yml
    with:
      plugin: .
      tests: tests/cluster/test_rolling_update.py
      loss-budget: lost=0,duplicates=0,p99=5s,longest_gap=3s
      baseline: article
      compare-fail: lost:0,p99:50%
