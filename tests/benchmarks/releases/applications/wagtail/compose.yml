# Django CMS; PostgreSQL, one-shot migration, a scheduler.
services:
  db:
    image: releases-postgres:18
    environment: {POSTGRES_USER: app, POSTGRES_DB: app}
    volumes: [data:/data]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1, -U, app], interval: 2s, start_period: 60s}
  migrate:
    image: releases-wagtail:${TAG}
    command: sh -c "python -m django migrate && python seed.py"
    depends_on: {db: {condition: service_healthy}}
    deploy: {restart_policy: {condition: on-failure}}
  web:
    image: releases-wagtail:${TAG}
    ports: ["8000:8000"]
    volumes: [media:/data]
    depends_on: {migrate: {condition: service_completed_successfully}}
    healthcheck: {test: [CMD, wget, -qO, /dev/null, "http://127.0.0.1:8000/admin/login/"], interval: 2s, timeout: 10s, start_period: 180s}
    deploy: {replicas: 2, update_config: {order: start-first}}
  scheduler:
    image: releases-wagtail:${TAG}
    command: sh -c "while python -m django publish_scheduled; do sleep 15; done; exit 1"
    init: true
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: {}, media: {}}
