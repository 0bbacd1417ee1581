x-database: &database
  DATABASE_URL: postgres://app:example@db/app?sslmode=disable

services:
  haproxy:
    image: pr-haproxy:1
    ports: ["8080:8080"]
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    depends_on: [api]

  api:
    build: {context: ., target: api}
    image: pr-boxoffice-api
    environment:
      <<: *database
      INVENTORY_ADDR: inventory:9090
      TOKEN_SECRET: example-secret
    depends_on: [db, inventory]
    healthcheck:
      test: ["CMD", "/api", "healthcheck"]
      interval: 5s
      timeout: 10s
      start_period: 180s
    stop_grace_period: 30s
    deploy:
      replicas: 2
      update_config: {order: start-first, parallelism: 1}

  inventory:
    build: {context: ., target: inventory}
    image: pr-boxoffice-inventory
    environment: *database
    depends_on: [db]
    healthcheck:
      test: ["CMD", "/inventory", "healthcheck"]
      interval: 5s
      timeout: 10s
      start_period: 180s
    deploy:
      replicas: 2
      update_config: {order: start-first, parallelism: 1}

  worker:
    build: {context: ., target: worker}
    image: pr-boxoffice-worker
    environment: *database
    depends_on: [db]
    stop_grace_period: 30s
    deploy:
      update_config: {order: start-first}

  db:
    image: pr-postgres:1
    environment:
      POSTGRES_USER: app
      POSTGRES_PASSWORD: example
      POSTGRES_DB: app
    volumes: ["dbdata:/var/lib/postgresql/data"]
    healthcheck:
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "app"]
      interval: 5s
      start_period: 180s

volumes:
  dbdata:
