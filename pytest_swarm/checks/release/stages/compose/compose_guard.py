"""Stops a Docker Compose that the test command starts, if it would act on the user's own project."""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
from collections.abc import Collection, Iterator

from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.runtime.host.folders import scratch_folder

_INVALID_LIMIT = "stopped by swarm-rollout: use --run-in SERVICE"
"""A COMPOSE_PARALLEL_LIMIT that Compose rejects and quotes, even if it is started by its full path."""
_SCRIPT = """
if [ "$COMPOSE_PARALLEL_LIMIT" = "$invalid" ]; then
  if [ "$limit" ]; then COMPOSE_PARALLEL_LIMIT=$limit; else unset COMPOSE_PARALLEL_LIMIT; fi
fi

# A file with only other services, such as a test runner, leaves the user's containers alone unless it refers to them.
is_separate() {
  [ "$services" ] || return
  case $word in build | down | pull | rm | run | stop | up) ;; *) return 1 ;; esac
  case "$* ${COMPOSE_REMOVE_ORPHANS:+--remove-orphans}" in *--remove-orphans*) return 1 ;; esac
  for each; do  # keep the words before the action
    shift
    [ $((position -= 1)) -gt 0 ] && set -- "$@" "$each"
  done
  names=$("$real" "$@" --profile '*' config --services) && [ "$names" ] || return
  ! echo "$names" | grep -qxF -e "$services" &&
    ! "$real" "$@" --profile '*' config | grep -qE 'external: true|external_links:|container:[^ ]'
}

position=0
for word; do
  position=$((position + 1))
  if [ "$is_value" ]; then is_value=; continue; fi
  case $word in
    -[cfHlp] | --ansi | --config | --context | --env-file | --file | --host | --log-level | --parallel | --profile | \\
    --progress | --project-directory | --project-name | --tlscacert | --tlscert | --tlskey) is_value=1 ;;
    -*) ;;
    compose) program=docker-compose ;;
    config | help | images | logs | ls | ps | version) break ;;
    *)
      [ "$program" = docker ] && break
      (is_separate "$@") </dev/null 2>/dev/null && break
      echo "$word" >>"$stopped"
      echo "swarm-rollout: docker compose $word would act on your own project: use --run-in SERVICE" >&2
      exit 1 ;;
  esac
done
exec "$real" "$@"
"""


@contextlib.contextmanager
def guarding_compose(services: Collection[str] = ()) -> Iterator[dict[str, str]]:
    """Yield variables for the command, given the stack's services. Raises BadStack if a Compose was stopped."""
    with scratch_folder() as folder:
        stopped = folder / "stopped"
        limit = os.environ.get("COMPOSE_PARALLEL_LIMIT", "")
        for program in ("docker", "docker-compose"):
            if real := shutil.which(program):
                values = {"program": program, "real": os.path.abspath(real), "stopped": str(stopped), "is_value": ""}
                values |= {"limit": limit, "invalid": _INVALID_LIMIT, "services": "\n".join(services)}
                assignments = " ".join(f"{name}={shlex.quote(value)}" for name, value in values.items())
                (folder / program).write_text(f"#!/bin/sh\n{assignments}{_SCRIPT}", "utf-8")
                (folder / program).chmod(0o700)
        yield {"PATH": os.pathsep.join([str(folder), *os.get_exec_path()]), "COMPOSE_PARALLEL_LIMIT": _INVALID_LIMIT}
        if stopped.exists():
            action = stopped.read_text(errors="replace").partition("\n")[0]
            raise BadStack(
                f"`docker compose {action}` in --run was stopped, because it would act on your own project: "
                "give --run only the test command, and add --run-in SERVICE if it needs a container"
            )
