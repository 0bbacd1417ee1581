x-app: &app
  build: .
  image: pr-tickets
  environment:
    RAILS_ENV: production
    SECRET_KEY_BASE: example-secret
    DATABASE_URL: mysql2://helpdesk:example@db/helpdesk
    MEMCACHE_SERVERS: cache:11211
  depends_on: [db, cache]

services:
  caddy:
    image: pr-caddy:1
    ports: ["8080:80"]
    volumes: ["./Caddyfile:/etc/caddy/Caddyfile:ro"]
    depends_on: [web]

  web:
    <<: *app
    healthcheck:
      test: ["CMD", "wget", "-qO-", "http://127.0.0.1:3000/up"]
      interval: 5s
      timeout: 5s
      start_period: 60s
    deploy:
      replicas: 2
      update_config: {order: start-first, parallelism: 1}

  worker:
    <<: *app
    command: ["bin/rails", "jobs:work"]

  cache:
    image: pr-memcached:1

  db:
    image: pr-mariadb:1
    environment:
      MARIADB_DATABASE: helpdesk
      MARIADB_USER: helpdesk
      MARIADB_PASSWORD: example
      MARIADB_ROOT_PASSWORD: example-root
    volumes: ["dbdata:/var/lib/mysql"]
    healthcheck:
      test: ["CMD", "mariadb-admin", "ping", "-h", "127.0.0.1", "-uhelpdesk", "-pexample"]
      interval: 5s
      start_period: 60s

volumes:
  dbdata:
