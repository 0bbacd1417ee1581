image: pr-django-q2:1
packages: ["django-q2==1.11.*", "django==5.2.*", "psycopg2-binary==2.9.*"]
job_seconds: 0.1
services:
  web:
    command: gunicorn wsgi:application --bind 0.0.0.0:8000
    environment: &settings {DJANGO_SETTINGS_MODULE: settings}
    depends_on: &migrated
      migrate: {condition: service_completed_successfully}
      store: {condition: service_started}
  worker:
    command: python3 -m django qcluster
    environment: *settings
    depends_on: *migrated
  migrate:
    build: ./app
    command: python3 -m django migrate
    environment: *settings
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
  truth: >-
    The web service enqueues a new function. The old worker cannot import it, and saves the task as failed. The job stays
    locked in the queue, and runs again only after 120 s.
  edits:
    def enqueue: "def send_receipt(order):\n    store.work(order)\n\n\ndef enqueue"
    tasks.send_mail: tasks.send_receipt

no-job:
  truth: The new worker runs as the cluster of the second queue. The jobs stay in the default queue.
  code: queue-stalled
  worker:
    environment: {<<: *settings, Q_CLUSTER_NAME: mails}
