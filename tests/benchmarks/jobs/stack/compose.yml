# Each library adds its worker's command, and may replace other keys.
services:
  web:
    build: ./app
    command: gunicorn web:application --bind 0.0.0.0:8000
    ports: ["8080:8000"]
    depends_on: [broker, store]
    healthcheck:
      test: ["CMD", "wget", "-qO-", "http://127.0.0.1:8000/healthz"]
      interval: 1s
      timeout: 30s
      start_period: 120s
    deploy:
      update_config: {order: start-first, monitor: 1s}

  worker:
    build: ./app
    depends_on: [broker, store]
    stop_grace_period: 30s
    deploy:
      update_config: {monitor: 1s}

  broker:
    image: pr-redis:1
    volumes: ["broker:/data"]

  store:
    image: pr-redis:1
    volumes: ["store:/data"]

volumes:
  broker: {}
  store: {}
