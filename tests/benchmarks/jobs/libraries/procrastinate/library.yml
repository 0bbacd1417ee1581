image: pr-procrastinate:1
packages: ["procrastinate==3.10.*", "psycopg[binary]"]
job_seconds: 0.1
services:
  web:
    command: gunicorn wsgi:application --bind 0.0.0.0:8000
    depends_on: &migrated
      migrate: {condition: service_completed_successfully}
      store: {condition: service_started}
  worker:
    command: python3 -m procrastinate --app tasks.app worker
    depends_on: *migrated
  migrate:
    build: ./app
    command: python3 migrate.py
    depends_on:
      broker: {condition: service_healthy}
  broker:
    image: pr-postgres:1
    environment: {POSTGRES_USER: shop, POSTGRES_DB: shop}
    volumes: ["broker:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, shop]
      interval: 1s
      start_period: 120s

old-worker:
  truth: The web service enqueues a new task. The old worker does not find it, and marks the job as failed.
  edits:
    def enqueue: "@app.task\ndef send_receipt(order):\n    store.work(order)\n\n\ndef enqueue"
    send_mail.defer: send_receipt.defer

no-job:
  truth: The new worker listens only to a queue that no task uses. The jobs of the default queue keep the status todo.
  code: queue-stalled
  worker: {command: python3 -m procrastinate --app tasks.app worker --queues mails}
