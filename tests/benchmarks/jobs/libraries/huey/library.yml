image: pr-huey:1
packages: ["huey==3.6.*"]
job_seconds: 0.1
services:
  worker: {command: python3 -m huey.bin.huey_consumer tasks.huey, stop_signal: SIGINT}

old-worker:
  truth: The job gets a new argument. The old worker raises TypeError, and does not retry.
  edits:
    "send_mail(order):": 'send_mail(order, language="en"):'
    order=order: order=order, language="de"

lost-at-stop:
  truth: Huey finishes its jobs only on SIGINT. Docker's default signal interrupts them, and they never return.
  code: job-exits-at-once
  worker: {stop_signal: SIGTERM}
