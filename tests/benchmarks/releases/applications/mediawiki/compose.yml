# PHP on Apache; MariaDB, one-shot migration.
services:
  db:
    image: releases-mariadb:10.11
    environment: {MARIADB_DATABASE: app, MARIADB_USER: app, MARIADB_PASSWORD: only-for-the-benchmark}
    volumes: [data:/data]
    healthcheck: {test: [CMD, mariadb, -h, 127.0.0.1, -u, root, -e, "select 1", app], interval: 2s, start_period: 60s}
  migrate:
    image: releases-mediawiki:${TAG}
    command: sh migrate.sh
    depends_on: {db: {condition: service_healthy}}
    deploy: {restart_policy: {condition: on-failure}}
  web:
    image: releases-mediawiki:${TAG}
    ports: ["8000:8000"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    healthcheck: {test: [CMD, wget, -qO, /dev/null, "http://127.0.0.1:8000/api.php?action=query&format=json"], interval: 2s, timeout: 10s, start_period: 180s}
    deploy: {replicas: 2, update_config: {order: start-first}}
volumes: {data: {}}
