# Checks a pull request for version skew with its base branch. Usage:
#
#   - uses: actions/checkout@v6
#   - uses: OWNER/REPO/.github/actions/skew@REF # see docs/guide/ci.md
#     with:
#       run: pytest tests/e2e
name: check for version skew
description: Runs the base branch and the pull request side by side, and fails if one breaks the other

inputs:
  files:
    description: Compose files, one per line (default those of the settings, or those that Compose finds)
    default: ""
  run:
    description: Shell command that runs your tests (default that of the settings); several lines run with `bash -e`
    default: ""
  from:
    description: Commit or ref of the old version (default the base of the pull request or merge group, or the commit before a push)
    default: ""
  options:
    description: Additional `swarm-rollout skew` options, one per line, such as --explore or --visit /orders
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
        SKEW_FROM: ${{ inputs.from }}
        SKEW_BASE: ${{ github.event.pull_request.base.sha || github.event.merge_group.base_sha || github.event.before }}
        SKEW_HEAD: ${{ github.event.pull_request.head.sha }}
        SKEW_OPTIONS: ${{ inputs.options }}
        SKEW_REPORT_DIR: ${{ inputs.report-dir }}
      run: |
        read -r first second <<< "$(git cat-file commit HEAD | sed -n '/^$/q; s/^parent //p' | tr '\n' ' ')"
        if [ -n "$SKEW_HEAD" ] && [ "$second" = "$SKEW_HEAD" ]; then
          SKEW_BASE=$first # the event's base may be older than the one that was merged
        elif [ "$GITHUB_EVENT_NAME" = pull_request_target ] && [ "$(git rev-parse HEAD)" != "$SKEW_HEAD" ]; then
          echo "::error::this checkout lacks the pull request: run the workflow on pull_request"
          exit 2
        fi
        if [ -z "$SKEW_FROM" ]; then
          if [[ $SKEW_BASE =~ ^0*$ ]]; then
            echo "::error::this event has no base commit: name the old version with the input from"
            exit 2
          fi
          SKEW_FROM=$SKEW_BASE
          echo "note: the old version is this event's base, whatever the settings say: the input from names another" >&2
        fi
        has() { git -C "$1" rev-parse --quiet --verify --end-of-options "$2^{commit}" > /dev/null; }
        is_shallow() { [ "$(git -C "$1" rev-parse --is-shallow-repository)" = true ]; }
        fetch() { # FOLDER DEPTH REF...; a complete clone stays complete
          local depth=
          if is_shallow "$1"; then depth=--depth=$2; fi
          git -C "$1" fetch --quiet --no-recurse-submodules ${depth:+"$depth"} origin --end-of-options "${@:3}"
        }
        fetch_submodules() { # FOLDER COMMIT
          local commit path
          while read -r -d '' _ _ commit path; do
            if [ -e "$1/$path/.git" ] && { has "$1/$path" "$commit" || fetch "$1/$path" 1 "$commit" < /dev/null; }; then
              fetch_submodules "$1/$path" "$commit"
            fi
          done < <(git -C "$1" ls-tree -rz "$2" | grep -az ^160000)
        }
        # actions/checkout fetches only one commit, also of each submodule.
        if ! has . "$SKEW_FROM"; then
          fetch . 1 "${SKEW_FROM#origin/}"
          if ! has . "$SKEW_FROM"; then # the verdict shows this name
            SKEW_FROM=origin/${SKEW_FROM#origin/}
            git update-ref "refs/remotes/$SKEW_FROM" "FETCH_HEAD^{commit}"
          fi
        fi
        old=$(git rev-parse --verify --end-of-options "$SKEW_FROM^{commit}")
        for depth in 50 1000 2147483647; do
          if is_shallow . && ! git merge-base "$old" HEAD > /dev/null; then
            fetch . $depth "$old" "$(git rev-parse HEAD)" || break # the command says what is missing
          fi
        done
        fetch_submodules . "$(git merge-base "$old" HEAD || echo "$old")"
        arguments=("--from=$SKEW_FROM" "--report-dir=$SKEW_REPORT_DIR" ${SKEW_RUN:+"--run=$SKEW_RUN"})
        source "$GITHUB_ACTION_PATH/../arguments.sh"
        add_arguments "$SKEW_OPTIONS"
        add_arguments "$SKEW_FILES"
        exec "$RUNNER_TEMP/swarm-rollout/bin/swarm-rollout" skew "${arguments[@]}"
