image: pr-rq:1
packages: ["rq==3.1.*"]
job_seconds: 0.05
services:
  worker: {command: "rq worker --url redis://broker"}

old-worker:
  truth: The web service enqueues a new function. The old worker cannot import it, and marks the job as failed.
  edits:
    def enqueue: "def send_receipt(order):\n    store.work(order)\n\n\ndef enqueue"
    enqueue(send_mail: enqueue(send_receipt

lost-at-stop:
  truth: >-
    A shell swallows SIGTERM, so the worker takes jobs until it is killed. A later cleanup marks the running job as failed,
    and it never runs again.
  code: job-signal-not-received
  worker:
    command: [sh, -c, "echo Starting && rq worker --url redis://broker"]
    stop_grace_period: 5s
