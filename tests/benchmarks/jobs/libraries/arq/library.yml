image: pr-arq:1
packages: ["arq==0.28.*"]
job_seconds: 0.08
services:
  worker: {command: arq tasks.WorkerSettings}

old-worker:
  truth: The job gets a new argument. The old worker raises TypeError, and does not retry.
  edits:
    (context, order): (context, order, language="en")
    '"send_mail", order': '"send_mail", order, language="de"'

lost-at-stop:
  truth: By default, SIGTERM cancels the running jobs at once. Retries are off, so they fail and never return.
  code: job-exits-at-once
  edits:
    job_completion_wait = 25: retry_jobs = False
