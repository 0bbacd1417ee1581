# Checks a pull request for version skew with its base branch. Usage:
#
#   - uses: actions/checkout@v6
#   - uses: ./vendor/swarm-rollout/.github/actions/skew # a copy of this project: see docs/ci.md
#     with:
#       run: pytest tests/e2e
name: check for version skew
description: Runs the base branch and the pull request side by side, and fails if one breaks the other

inputs:
  files:
    description: Compose files, one per line
    default: compose.yml
  run:
    description: Shell command that runs your end-to-end tests against $BASE_URL; several lines run with `bash -e`
    default: ""
  from:
    description: Commit or ref of the old version (default the pull request's base, or the commit before a push)
    default: ""
  options:
    description: Additional `swarm-rollout skew` options, one per line, such as --explore
    default: ""
  report-dir:
    description: Directory for the report
    default: swarm-report

runs:
  using: composite
  steps:
    - name: Install
      shell: bash
      env:
        SKEW_OPTIONS: ${{ inputs.options }}
      run: bash "$GITHUB_ACTION_PATH/../install.sh" skew "$SKEW_OPTIONS"
    - name: Check for version skew
      shell: bash
      env:
        SKEW_FILES: ${{ inputs.files }}
        SKEW_RUN: ${{ inputs.run }}
        SKEW_FROM: ${{ inputs.from || github.event.pull_request.base.sha || github.event.before }}
        SKEW_OPTIONS: ${{ inputs.options }}
        SKEW_REPORT_DIR: ${{ inputs.report-dir }}
      run: |
        if [[ $SKEW_FROM =~ ^0*$ ]]; then
          echo "::error::this event has no base commit: name the old version with the input from"
          exit 2
        fi
        # actions/checkout fetches only one commit.
        if ! git rev-parse --quiet --verify --end-of-options "$SKEW_FROM^{commit}" > /dev/null; then
          git fetch --quiet --depth=1 origin --end-of-options "${SKEW_FROM#origin/}"
          SKEW_FROM=$(git rev-parse FETCH_HEAD)
        fi
        arguments=("--from=$SKEW_FROM" "--report-dir=$SKEW_REPORT_DIR" ${SKEW_RUN:+"--run=$SKEW_RUN"})
        while IFS= read -r line; do
          if [ -n "$line" ]; then
            arguments+=("$line")
          fi
        done <<< "$SKEW_OPTIONS"$'\n'"$SKEW_FILES"
        exec "$RUNNER_TEMP/swarm-rollout/bin/swarm-rollout" skew "${arguments[@]}"
