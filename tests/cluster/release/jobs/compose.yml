# Jobs take longer than the worker's grace period, and Celery acknowledges each before it runs.
services:
  redis:
    image: jobs-shop:1
    command: [redis-server, --protected-mode, "no", --save, ""]
  web:
    image: jobs-shop:1
    command: [python3, /shop.py, web]
    ports: ["8080:8080"]
  worker:
    image: jobs-shop:1
    command: [python3, /shop.py, worker]
    stop_grace_period: 1s
    healthcheck: {test: [CMD, test, -e, /tmp/ready], interval: 2s, start_period: 5m}
