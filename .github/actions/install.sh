#!/bin/bash
# Installs swarm-rollout for an action. Arguments: the action's name, and the command's options, one per line.
set -eo pipefail
if ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))'; then
  echo "::error::the $1 action needs Python 3.11 or later: put actions/setup-python before it"
  exit 1
fi
# A separate environment leaves the caller's packages alone. uv takes seconds where pip takes a minute.
python3 -m venv "$RUNNER_TEMP/swarm-rollout"
export VIRTUAL_ENV="$RUNNER_TEMP/swarm-rollout"
settings=("$PWD/swarm-rollout.toml" "$PWD/pyproject.toml")
# The job may hold deploy keys, so install only locked versions and ignore the caller's uv settings.
cd "$GITHUB_ACTION_PATH/../../.."
extras=http2
if grep -qE '^\s*--explore\s*$' <<< "$2" || grep -qsE '^\s*explore\s*=\s*true' "${settings[@]}"; then
  extras+=,browser
fi
locked=pytest_swarm/cluster/images/locked_versions.txt
"$VIRTUAL_ENV/bin/python" -m pip install --quiet --disable-pip-version-check --constraint "$locked" uv
"$VIRTUAL_ENV/bin/uv" pip install --quiet --no-config --python "$VIRTUAL_ENV/bin/python" \
  --constraint "$locked" --build-constraint "$locked" ".[$extras]"
# GitHub's runners have Chrome.
browsers=(chromium chromium-browser google-chrome google-chrome-stable chrome)
if [[ $extras == *browser ]] && ! command -v "${browsers[@]}" > /dev/null; then
  "$VIRTUAL_ENV/bin/playwright" install chromium
fi
