# Sends requests to your service while a step deploys it, and fails if too many are lost. In your own workflow:
#
#   - uses: OWNER/REPOSITORY/.github/actions/watch@main
#     with:
#       url: https://staging.example.com/
#       run: ./deploy.sh
name: watch a deploy
description: Sends requests to a URL while your deploy runs, and fails if it loses more than it may

inputs:
  url:
    description: What your users ask for
    required: true
  run:
    description: What deploys, as in a step of your own; Bash runs it
    required: true
  loss-budget:
    description: What the deploy may lose
    default: lost=0
  undo:
    description: What a shell runs as soon as the budget breaks (default nothing)
    default: ""
  after:
    description: How long requests go on after the deploy
    default: 5s
  options:
    description: More options of `swarm-rollout watch`, one per line, such as --websocket=/cable
    default: ""
  report-dir:
    description: Folder of the report
    default: swarm-report

runs:
  using: composite
  steps:
    - name: Install
      shell: bash
      run: |
        if ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))'; then
          echo "::error::the watch action needs Python 3.11 or later: put actions/setup-python before it"
          exit 1
        fi
        # Apart from your own packages. uv takes seconds where pip takes a minute.
        python3 -m venv "$RUNNER_TEMP/swarm-rollout"
        export VIRTUAL_ENV="$RUNNER_TEMP/swarm-rollout"
        # This job holds deploy keys, so it gets the locked versions. The caller's own settings for uv do not apply.
        cd "$GITHUB_ACTION_PATH/../../.."
        locked=pytest_swarm/images/locked_versions.txt
        "$VIRTUAL_ENV/bin/python" -m pip install --quiet --disable-pip-version-check --constraint "$locked" uv
        "$VIRTUAL_ENV/bin/uv" pip install --quiet --no-config --python "$VIRTUAL_ENV/bin/python" \
          --constraint "$locked" --build-constraint "$locked" ".[http2]"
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
