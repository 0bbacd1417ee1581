# React single-page application on Bottle; PostgreSQL, one-shot migration.
services:
  db:
    image: releases-postgres:18
    environment: {POSTGRES_USER: app, POSTGRES_DB: app}
    volumes: [data:/data]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1, -U, app], interval: 2s, start_period: 60s}
  migrate:
    image: releases-optuna:${TAG}
    command: python migrate.py
    depends_on: {db: {condition: service_healthy}}
    deploy: {restart_policy: {condition: on-failure}}
  web:
    image: releases-optuna:${TAG}
    ports: ["8000:8000"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    healthcheck: {test: [CMD, wget, -qO, /dev/null, "http://127.0.0.1:8000/"], interval: 2s, timeout: 10s, start_period: 180s}
    deploy: {replicas: 2, update_config: {order: start-first}}
volumes: {data: {}}
