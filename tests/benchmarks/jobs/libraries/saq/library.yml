image: pr-saq:1
packages: ["saq[redis]==0.26.*", typing-extensions]
job_seconds: 2
services:
  worker: {command: python3 -m saq tasks.settings}

old-worker:
  truth: The job gets a new argument. The old worker raises TypeError, and does not retry.
  edits:
    "*, order)": '*, order, language="en")'
    order=order: order=order, language="de"

lost-at-stop:
  truth: The grace period ends before the job does, which stays in the list of active jobs.
  code: job-grace-too-short
  worker: {stop_grace_period: 1s}
