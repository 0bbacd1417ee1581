image: pr-python:1
job_seconds: 1.5
services:
  worker: {command: celery -A tasks worker}

old-worker:
  truth: The job gets a new argument. The old worker raises TypeError, and does not retry.
  edits:
    send_mail(order): send_mail(order, language="en")
    delay(order): delay(order, language="de")

lost-at-stop:
  truth: >-
    A shell swallows SIGTERM, so the worker takes jobs until it is killed. Running jobs are already acknowledged, and never
    return. Prefetched ones return after the visibility timeout of an hour.
  code: job-signal-not-received
  worker:
    command: [sh, -c, "echo Starting && celery -A tasks worker"]
    stop_grace_period: 5s
