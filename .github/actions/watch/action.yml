# Sends requests to your service while a step deploys it, and fails if too many are lost. Usage:
#
#   - uses: actions/checkout@v6
#   - uses: OWNER/REPO/.github/actions/watch@REF # see docs/guide/ci.md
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
    description: Further limits and accepted harm, such as p99=1s or longest_gap=5s; by default, a lost request fails
    default: ""
  undo:
    description: Rollback command to run as soon as the budget is exceeded (default none)
    default: ""
  after:
    description: How long the load continues after the deploy
    default: 5s
  options:
    description: Additional `swarm-rollout watch` options, one per line, such as --cookies or --rate 10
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
      run: bash "$GITHUB_ACTION_PATH/../install.sh" watch "$WATCH_OPTIONS"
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
        arguments=(--quiet "--after=$WATCH_AFTER" "--report-dir=$WATCH_REPORT_DIR")
        if [ -n "$WATCH_LOSS_BUDGET" ]; then
          arguments+=("--loss-budget=$WATCH_LOSS_BUDGET")
        fi
        if [ -n "$WATCH_UNDO" ]; then
          arguments+=("--undo=$WATCH_UNDO")
        fi
        source "$GITHUB_ACTION_PATH/../arguments.sh"
        add_arguments "$WATCH_OPTIONS"
        exec "$RUNNER_TEMP/swarm-rollout/bin/swarm-rollout" watch "${arguments[@]}" "$WATCH_URL" \
          -- bash --noprofile --norc -eo pipefail -c "$WATCH_RUN"
