# Go; SQLite on a volume, migrates as it starts, a single replica.
services:
  web:
    image: releases-gitea:${TAG}
    ports: ["8000:8000"]
    volumes: [data:/data]
    healthcheck: {test: [CMD, wget, -qO, /dev/null, "http://127.0.0.1:8000/api/healthz"], interval: 2s, timeout: 10s, start_period: 180s}
    deploy: {replicas: 1, update_config: {order: start-first}}
volumes: {data: {}}
