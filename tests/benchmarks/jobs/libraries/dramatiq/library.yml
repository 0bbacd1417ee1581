image: pr-dramatiq:1
packages: ["dramatiq[redis]==2.2.*"]
job_seconds: 2
services:
  worker: {command: dramatiq tasks}

old-worker:
  truth: The web service calls a new actor. The old worker moves its messages to the dead-letter queue.
  edits:
    def enqueue: "@dramatiq.actor\ndef send_receipt(order):\n    store.work(order)\n\n\ndef enqueue"
    send_mail.send: send_receipt.send

lost-at-stop:
  truth: >-
    The shutdown timeout is meant as 25 s, but is in milliseconds. Running jobs stay unacknowledged. They return once the
    worker's heartbeat is 60 s old and maintenance runs, which one command in 1000 triggers.
  code: job-own-timeout
  worker: {command: dramatiq tasks --worker-shutdown-timeout 25}
