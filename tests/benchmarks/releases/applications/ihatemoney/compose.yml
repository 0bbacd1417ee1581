# Flask; PostgreSQL, migrates as it starts, behind nginx.
services:
  db:
    image: releases-postgres:18
    environment: {POSTGRES_USER: app, POSTGRES_DB: app}
    volumes: [data:/data]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1, -U, app], interval: 2s, start_period: 60s}
  web:
    image: releases-ihatemoney:${TAG}
    depends_on: {db: {condition: service_healthy}}
    healthcheck: {test: [CMD, wget, -qO, /dev/null, "http://127.0.0.1:8000/healthcheck"], interval: 2s, timeout: 10s, start_period: 180s}
    deploy: {replicas: 2, update_config: {order: start-first}}
  edge:
    image: releases-nginx:1.30
    ports: ["8000:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [web]
volumes: {data: {}}
