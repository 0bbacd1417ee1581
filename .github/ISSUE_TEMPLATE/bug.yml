name: Bug
description: A wrong verdict, a wrong cause or fix, or a traceback
body:
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: If a cause is wrong, say what the true one is, and how you know.
    validations:
      required: true
  - type: textarea
    id: output
    attributes:
      label: The test or command, and its output
      render: text
    validations:
      required: true
  - type: textarea
    id: recording
    attributes:
      label: The run's recording.json.gz
      description: >-
        A run with losses saves this file in its folder below `--swarm-report-dir`. Drop it here: `swarm-rollout diagnose`
        repeats the diagnosis from it, without your stack. For a run without losses, attach `summary.json`.
        Secrets are masked, but routes and the names of images are not, so read it first (`gzip -dc recording.json.gz`).
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: This project's commit, the orchestrator (swarmd or docker), your system, and the output of `docker version`.
    validations:
      required: true
