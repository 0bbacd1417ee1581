image: pr-bullmq:1
packages: ["bullmq==3.4.*"]
job_seconds: 0.05
services:
  worker: {command: python3 tasks.py, init: true}

old-worker:
  truth: The web service enqueues a new job. The old worker marks it as failed, and logs nothing.
  edits:
    "handlers = {": 'handlers = {"send_receipt": store.async_work, '
    add("send_mail": add("send_receipt"

lost-at-stop:
  truth: >-
    The worker has no handler, so SIGTERM ends it at once. The running job stays active until its lock of 30 s has expired,
    and another worker's check for stalled jobs, every 30 s, returns it.
  code: job-exits-at-once
  edits:
    "    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)\n": ""
