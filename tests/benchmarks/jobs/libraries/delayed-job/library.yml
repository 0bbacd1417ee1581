image: pr-rails:1
job_seconds: 0.1
services:
  web:
    command: puma --port 8000 --environment production
    depends_on: &migrated
      migrate: {condition: service_completed_successfully}
      store: {condition: service_started}
  worker:
    command: rake jobs:work
    depends_on: *migrated
  migrate:
    build: ./app
    command: rake migrate
    depends_on:
      broker: {condition: service_healthy}
  broker:
    image: pr-mariadb:1
    environment: {MARIADB_DATABASE: shop, MARIADB_USER: shop, MARIADB_PASSWORD: example, MARIADB_ROOT_PASSWORD: example-root}
    volumes: ["broker:/var/lib/mysql"]
    healthcheck:
      test: [CMD, mariadb-admin, ping, -h, 127.0.0.1, -ushop, -pexample]
      interval: 1s
      start_period: 120s

old-worker:
  truth: The web service enqueues a new class. The old worker cannot load the job, and deletes it without a retry.
  edits:
    def enqueue: "class SendReceipt < SendMail\nend\n\ndef enqueue"
    SendMail.new: SendReceipt.new

no-job:
  truth: The new worker takes only the jobs of a named queue. The web service names none, so its jobs stay in the table.
  code: queue-stalled
  worker:
    environment: {QUEUE: mails}
