x-shop: &shop
  image: shop:1
  volumes: ["data:/data"]

services:
  migrate:
    <<: *shop
    command: python3 migrate.py

  web:
    <<: *shop
    command: python3 web.py
    ports: ["8080:8080"]
    depends_on:
      migrate: {condition: service_completed_successfully}
    healthcheck:
      test: [CMD, python3, -c, "import socket; socket.create_connection(('127.0.0.1', 8080))"]
      interval: 1s
      start_period: 30s
    deploy:
      update_config: {order: start-first}

  worker:
    <<: *shop
    command: python3 worker.py
    depends_on:
      migrate: {condition: service_completed_successfully}

volumes:
  data:
