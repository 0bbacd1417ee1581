image: pr-paho:1
packages: ["paho-mqtt==2.*", "psycopg[binary]"]
job_seconds: 0.1
services:
  web:
    depends_on: &migrated
      migrate: {condition: service_completed_successfully}
      broker: {condition: service_started}
      store: {condition: service_started}
  worker:
    command: python3 tasks.py
    depends_on: *migrated
  migrate:
    build: ./app
    command: python3 orders.py
    depends_on:
      db: {condition: service_healthy}
  broker:
    image: pr-mosquitto:1
  db:
    image: pr-postgres:1
    environment: {POSTGRES_USER: shop, POSTGRES_DB: shop}
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, shop]
      interval: 1s
      start_period: 120s

lost-at-stop:
  truth: The client acknowledges each message as it arrives. The worker finishes its job, and drops the waiting ones.
  code: job-not-redelivered
  edits:
    manual_ack=True: manual_ack=False
