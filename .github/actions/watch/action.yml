# Sends requests to your service while a step deploys it, and fails if too many are lost. Usage:
#
#   - uses: OWNER/REPOSITORY/.github/actions/watch@main
#     with:
#       url: https://staging.example.com/
#       run: ./deploy.sh
name: watch a deploy
description: Sends requests to a URL while your deploy runs, and fails if the loss budget is exceeded

inputs:
  url:
    description: URL to send requests to
    required: true
  run:
    description: Bash script that deploys, as in a regular run step
    required: true
  loss-budget:
    description: Limits on lost requests, downtime and latency, such as lost=0,p99=1s
    default: lost=0
  undo:
    description: Rollback command to run as soon as the budget is exceeded (default none)
    default: ""
  after:
    description: How long the load continues after the deploy
    default: 5s
  options:
    description: Additional `swarm-rollout watch` options, one per line, such as --websocket=/cable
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
        WATCH_OPTIONS: ${{ inputs.options }}
      run: |
        if ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))'; then
          echo "::error::the watch action needs Python 3.11 or later: put actions/setup-python before it"
          exit 1
        fi
        # A separate environment leaves the caller's packages alone. uv takes seconds where pip takes a minute.
        python3 -m venv "$RUNNER_TEMP/swarm-rollout"
        export VIRTUAL_ENV="$RUNNER_TEMP/swarm-rollout"
        # This job holds deploy keys, so install only locked versions and ignore the caller's uv settings.
        cd "$GITHUB_ACTION_PATH/../../.."
        extras=http2
        if grep --quiet --line-regexp -- --explore <<< "$WATCH_OPTIONS"; then
          extras+=,browser
        fi
        locked=pytest_swarm/images/locked_versions.txt
        "$VIRTUAL_ENV/bin/python" -m pip install --quiet --disable-pip-version-check --constraint "$locked" uv
        "$VIRTUAL_ENV/bin/uv" pip install --quiet --no-config --python "$VIRTUAL_ENV/bin/python" \
          --constraint "$locked" --build-constraint "$locked" ".[$extras]"
        # GitHub's runners have Chrome.
        browsers=(chromium chromium-browser google-chrome google-chrome-stable chrome)
        if [[ $extras == *browser ]] && ! command -v "${browsers[@]}" > /dev/null; then
          "$VIRTUAL_ENV/bin/playwright" install chromium
        fi
    - name: Deploy under load
      shell: bash
      env:
        WATCH_URL: ${{ inputs.url }}
        WATCH_RUN: ${{ inputs.run }}
        WATCH_LOSS_BUDGET: ${{ inputs.loss-budget }}
        WATCH_UNDO: ${{ inputs.undo }}
        WATCH_AFTER: ${{ inputs.after }}
        WATCH_OPTIONS: ${{ inputs.options }}
        WATCH_REPORT_DIR: ${{ inputs.report-dir }}
      run: |
        options=(--quiet "--loss-budget=$WATCH_LOSS_BUDGET" "--after=$WATCH_AFTER" "--report-dir=$WATCH_REPORT_DIR")
        if [ -n "$WATCH_UNDO" ]; then
          options+=("--undo=$WATCH_UNDO")
        fi
        while IFS= read -r option; do
          if [ -n "$option" ]; then
            options+=("$option")
          fi
        done <<< "$WATCH_OPTIONS"
        exec "$RUNNER_TEMP/swarm-rollout/bin/swarm-rollout" watch "${options[@]}" "$WATCH_URL" \
          -- bash --noprofile --norc -eo pipefail -c "$WATCH_RUN"
