image: pr-nats-py:1
packages: ["nats-py==2.*", "psycopg[binary]"]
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
    image: pr-nats:1
  db:
    image: pr-postgres:1
    environment: {POSTGRES_USER: shop, POSTGRES_DB: shop}
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, shop]
      interval: 1s
      start_period: 120s

old-worker:
  truth: The message gets a prefix. The old worker ignores what it does not know, and logs nothing.
  edits:
    'PREFIXES = ("order",)': 'PREFIXES = ("bill", "order")'

lost-at-stop:
  truth: The worker acknowledges a job before it runs it, and exits at once on SIGTERM.
  code: job-not-redelivered
  edits:
    "stopping.append(True)": "sys.exit()"
    "            run(message.data.decode())\n            await message.ack_sync()": "            await message.ack_sync()\n            run(message.data.decode())"

no-job:
  truth: The new worker listens to a subject that nothing uses.
  code: jobs-lost
  worker:
    environment: {SUBJECT: mails}

ordinary:
  other-table:
    "orders.bill(order)": 'orders.bill(order, "receipts")'
  batches:
    "def run(": "BATCH = []\n\n\ndef run("
    "orders.bill(order)": "orders.store.work(order)\n        BATCH.append(order)\n    if len(BATCH) == 5:\n        orders.add('invoices', ' '.join(BATCH))\n        BATCH.clear()"
    "    await connection.close()\n\n\nif": "    orders.add('invoices', ' '.join(BATCH))\n    await connection.close()\n\n\nif"
  some-requests:
    "    asyncio.run(publish(": "    if order < '8':\n        asyncio.run(publish("
  slow-start:
    "async def work():": "async def work():\n    await asyncio.sleep(15)"
