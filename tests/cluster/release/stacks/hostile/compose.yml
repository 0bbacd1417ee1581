services:
  web:
    build: .
    image: hostile
    ports: ["8080:8080"]
    volumes: ["data:/data"]
    healthcheck:
      test: [CMD, python3, -c, "import socket; socket.create_connection(('127.0.0.1', 8080))"]
      interval: 30s
      start_period: 60s
      start_interval: 1s
    deploy:
      update_config: {order: start-first}

volumes:
  data:
