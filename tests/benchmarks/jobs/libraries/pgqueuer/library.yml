image: pr-pgqueuer:1
packages: ["pgqueuer[asyncpg]==1.6.*", "typer==0.20.*"]
job_seconds: 0.1
services:
  web:
    depends_on: &migrated
      migrate: {condition: service_completed_successfully}
      store: {condition: service_started}
  worker:
    command: python3 -m pgqueuer run tasks:worker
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
  truth: The payload gets another encoding, which the old worker cannot decode.
  edits:
    order.encode("ascii"): order.encode("utf-16")
    payload.decode("ascii"): payload.decode("utf-16" if len(job.payload) > 32 else "ascii")

no-job:
  truth: Only the worker gets the entrypoint's new name. It starts as usual, and the web service's jobs stay in the table.
  code: queue-stalled
  worker:
    environment: {ENTRYPOINT: send_email}
