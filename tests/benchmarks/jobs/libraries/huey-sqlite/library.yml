image: pr-huey:1
packages: ["huey==3.6.*"]
job_seconds: 0.1
services:
  web:
    volumes: ["broker:/data"]
    depends_on: [store]
  worker:
    command: python3 -m huey.bin.huey_consumer tasks.huey
    stop_signal: SIGINT
    volumes: ["broker:/data"]
    depends_on: [store]
  broker: null

old-worker:
  truth: The job gets a new argument. The old worker raises TypeError, and does not retry.
  edits:
    "send_mail(order):": 'send_mail(order, language="en"):'
    order=order: order=order, language="de"

no-job:
  truth: Only the worker gets the queue's new name. It starts as usual, and the web service's jobs stay in the table.
  code: queue-stalled
  worker:
    environment: {QUEUE: emails}
