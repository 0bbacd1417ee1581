image: pr-python:1
job_seconds: 2
services:
  worker: {command: celery -A tasks worker --concurrency 3}
  broker:
    image: pr-rabbitmq:1
    volumes: ["broker:/var/lib/rabbitmq"]
    healthcheck:
      test: [CMD-SHELL, "netstat -ltn | grep -q ':5672 '"]
      interval: 1s
      start_period: 180s

old-worker:
  truth: The web service enqueues a new job, which the old worker discards as unregistered.
  edits:
    def enqueue: "@app.task\ndef send_receipt(order):\n    store.work(order)\n\n\ndef enqueue"
    send_mail.delay: send_receipt.delay

lost-at-stop:
  truth: The grace period is shorter than a job. Running jobs are already acknowledged, and never return.
  code: job-grace-too-short
  worker: {stop_grace_period: 1s}
