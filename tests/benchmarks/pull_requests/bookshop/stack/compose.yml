x-app: &app
  build: ./app
  image: pr-bookshop
  environment:
    APP_ENV: production
    SESSION_SECRET: example-0123456789abcdef0123456789abcdef0123456789abcdef0123456789
    DATABASE_URL: postgres://shop@db/shop
    REDIS_URL: redis://redis:6379/0
    PAGE_SIZE: "20"
  depends_on: [db, redis]

services:
  nginx:
    image: pr-nginx:1
    ports: ["8080:80"]
    volumes: ["./nginx/nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [web]
    deploy:
      update_config: {order: start-first}

  web:
    <<: *app
    healthcheck:
      test: ["CMD", "wget", "-qO-", "http://127.0.0.1:3000/up"]
      interval: 5s
      timeout: 10s
      retries: 3
      start_period: 60s
    deploy:
      replicas: 2
      update_config: {order: start-first, parallelism: 1}

  sidekiq:
    <<: *app
    command: sidekiq -r ./config/environment.rb -C config/sidekiq.yml
    stop_grace_period: 30s

  redis:
    image: pr-redis:1

  db:
    image: pr-postgres:1
    environment:
      POSTGRES_USER: shop
      POSTGRES_DB: shop
    volumes: ["pgdata:/var/lib/postgresql/data"]

volumes:
  pgdata:
