# What `docker compose` runs on one machine: a volume with two users, names that only it gives, a job that ends, a port
# on which nobody listens, and a value that stands in `.env` alone.
services:
  shop:
    image: stack-shop:${SHOP_VERSION}
    container_name: office-shop
    entrypoint: ["/bin/sh", "-c", "echo open >/site/open && exec /docker-swarm-test"]
    environment: {BLOCK_SECONDS: "0.1"}
    volumes: ["site:/site"]
    deploy: {update_config: {order: start-first}}

  nginx:
    image: edge:1
    entrypoint: ["/usr/sbin/nginx", "-e", "stderr", "-p", "/", "-c", "/office.conf"]
    configs: [{source: nginx, target: /office.conf}]
    links: ["shop:backend"]
    ports: ["80:80", "8443:8443"]
    volumes: ["site:/site:ro"]

  migrate:
    image: stack-shop:${SHOP_VERSION}
    entrypoint: ["/bin/sh", "-c", "echo migrated"]
    restart: "no"

configs:
  nginx: {file: ./nginx.conf}
volumes:
  site:
