# Fails a pull request if its rolling update loses more requests than allowed. Usage:
#
#   jobs:
#     loss-budget:
#       uses: OWNER/REPO/.github/workflows/gate.yml@REF # see docs/guide/ci.md
#       with:
#         plugin: git+https://github.com/OWNER/REPO@REF
#         tests: tests/rollout
#         engine: docker # your production orchestrator
#         loss-budget: p99=2s
#
# To log in, build or write .env first, use the action in .github/actions/gate instead. This file repeats its steps,
# because it cannot know where that action is. A test keeps the two equal.
name: loss budget

on:
  workflow_call:
    inputs:
      tests:
        description: Tests to run, separated by spaces
        type: string
        required: true
      working-directory:
        description: Folder of your project, where the paths of the tests and requirements begin (default the repository's root)
        type: string
        default: ""
      plugin:
        description: This plugin for pip, as a git URL or a path from the repository's root; otherwise install must name it
        type: string
        default: ""
      install:
        description: Requirements of your tests, one per line, such as -r requirements.txt
        type: string
        default: ""
      loss-budget:
        description: Further limits and accepted harm, such as p99=2s,downtime.db=10s; a test's marker overrides the keys that it names
        type: string
        default: ""
      fail-unproven:
        description: Fail a test whose load did not test the change, such as an update that replaced no task
        type: boolean
        default: true
      nodes:
        description: Number of cluster nodes
        type: string
        default: "4"
      workers:
        description: Number of pytest-xdist workers, each with a cluster of its own
        type: string
        default: "1"
      engine:
        description: "Orchestrator that you deploy with: docker or swarmd (default swarmd, which then also fails for losses that only Docker would have)"
        type: string
        default: ""
      baseline:
        description: Name of the baseline that the default branch saves; pull requests are compared with it (default none)
        type: string
        default: ""
      compare-fail:
        description: Maximum increase of each metric over the baseline
        type: string
        default: lost:0
      report-name:
        description: Name of the report artifact; must be unique for each call in a workflow
        type: string
        default: swarm-report
      python-version:
        type: string
        default: "3.13"

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ inputs.python-version }}
      - name: Install
        id: install
        working-directory: ${{ inputs.working-directory || '.' }}
        env:
          REQUIREMENTS: ${{ inputs.install }}
          PLUGIN: ${{ inputs.plugin }}
        run: |
          # pip resolves a line such as `-r requirements.txt` from the folder of this file.
          requirements=$(mktemp "$PWD/.swarm-requirements.XXXXXX")
          trap 'rm "$requirements"' EXIT
          printf '%s\n' "$REQUIREMENTS" > "$requirements"
          python -m pip install --requirement "$requirements"
          if [ -n "$PLUGIN" ]; then
            cd "$GITHUB_WORKSPACE"
            python -m pip install "$PLUGIN"
          fi
      - name: Install pytest-xdist
        if: inputs.workers != '' && inputs.workers != '1'
        run: python -m pip install "pytest-xdist>=3.5"
      # actions/checkout fetches one commit, but from_ref="main" needs that branch and its merge base.
      - name: Fetch the history
        working-directory: ${{ inputs.working-directory || '.' }}
        run: |
          unshallow='if git rev-parse --is-shallow-repository | grep -q true; then
            git fetch --quiet --unshallow --no-recurse-submodules origin "+refs/heads/*:refs/remotes/origin/*"
          fi'
          if ! { sh -c "$unshallow" && git submodule --quiet foreach --recursive "$unshallow"; }; then
            echo "::warning::the history could not be fetched: if a test uses from_ref, check out with fetch-depth: 0"
          fi
      - name: Load IPVS
        if: contains(inputs.engine, 'docker')
        run: |
          if ! sudo modprobe ip_vs; then
            echo "::notice::ip_vs was not loaded: without it, Docker's routing mesh is measured with a stand-in"
          fi
      # The runner's profile for its own MySQL would attach to the stack's, and deny it its files.
      - name: Unload MySQL's AppArmor profile
        if: runner.environment == 'github-hosted'
        env:
          PROFILE: /etc/apparmor.d/usr.sbin.mysqld
        run: |
          if [ -s "$PROFILE" ] && ! sudo apparmor_parser --remove "$PROFILE"; then
            echo "::notice::$PROFILE was not unloaded: if MySQL does not start, look for DENIED in dmesg"
          fi
      - if: inputs.baseline != ''
        uses: actions/cache/restore@v5
        with:
          path: ${{ inputs.working-directory && format('{0}/', inputs.working-directory) }}.swarm
          key: swarm-baseline-${{ inputs.baseline }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: swarm-baseline-${{ inputs.baseline }}-
      - name: Update under load
        id: tests
        working-directory: ${{ inputs.working-directory || '.' }}
        env:
          SWARM_NODES: ${{ inputs.nodes }}
          SWARM_ENGINE: ${{ inputs.engine }}
          SWARM_LOSS_BUDGET: ${{ inputs.loss-budget }}
          SWARM_FAIL_UNPROVEN: ${{ inputs.fail-unproven }}
          SWARM_REPORT_DIR: swarm-report
          # Scheduled runs are always on the default branch, but their event has no repository field.
          ON_DEFAULT_BRANCH: ${{ github.event_name == 'schedule' || github.ref_name == github.event.repository.default_branch }}
          TESTS: ${{ inputs.tests }}
          WORKERS: ${{ inputs.workers }}
          BASELINE: ${{ inputs.baseline }}
          COMPARE_FAIL: ${{ inputs.compare-fail }}
        run: |
          if [ -n "$BASELINE" ]; then
            if [ "$ON_DEFAULT_BRANCH" = true ]; then
              export SWARM_SAVE="$BASELINE"
              echo "saves-baseline=true" >> "$GITHUB_OUTPUT"
            elif [ -e ".swarm/$BASELINE.json" ]; then
              export SWARM_COMPARE="$BASELINE" SWARM_COMPARE_FAIL="$COMPARE_FAIL"
            else
              echo "::notice::nothing to compare with: the default branch has not saved the baseline $BASELINE yet"
            fi
          fi
          if [ "${WORKERS:-1}" != 1 ]; then
            # With one test at a time, a search that runs out of time has still run consecutive seeds.
            set -- "--numprocesses=$WORKERS" --maxschedchunk=1
          fi
          # Not quoted, because TESTS may hold several paths.
          # shellcheck disable=SC2086
          python -m pytest --junit-xml=swarm-report/junit.xml "$@" $TESTS
      - if: steps.tests.outputs.saves-baseline == 'true'
        uses: actions/cache/save@v5
        with:
          path: ${{ inputs.working-directory && format('{0}/', inputs.working-directory) }}.swarm
          key: swarm-baseline-${{ inputs.baseline }}-${{ github.run_id }}-${{ github.run_attempt }}
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: ${{ inputs.report-name }}
          path: ${{ inputs.working-directory && format('{0}/', inputs.working-directory) }}swarm-report
          if-no-files-found: ignore
      - name: Clean up
        if: always() && steps.install.outcome == 'success'
        run: swarm-rollout cluster prune
