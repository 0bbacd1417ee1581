# Written for `docker compose`; the healthcheck passes where every word means what it means there.
name: modern-shop

include:
  - common/cache.yml

x-small: &small
  image: stack-shop:${SHOP_VERSION:-1}
  restart: unless-stopped

services:
  web:
    <<: *small
    container_name: shop
    scale: 2
    environment:
      BLOCK_SECONDS: 0.1
      DEBUG: yes
      EQUALS: =
      PASSWORD: a$$b
    depends_on:
      cache: {condition: service_started}
    healthcheck:
      test: [CMD, python3, /check.py, "a$$byes="]
      interval: 1s
    ports: ["8080:8080"]
    configs:
      - {source: site, target: /site}
      - {source: check, target: /check.py, mode: "0444"}
    volumes:
      - ./data:/data
      - /etc/hostname:/etc/node:ro
      - /etc/localtime:/etc/localtime:ro
      - /etc/timezone:/etc/timezone:ro
      - /var/run/docker.sock:/var/run/docker.sock
      - /dev/ttyUSB0:/dev/ttyUSB0

  debug:
    image: not-there:1
    profiles: [debug]

networks:
  default: {driver: bridge}

configs:
  site: {content: costs $$5}
  check:
    content: |
      import os, stat, sys
      assert "".join(map(os.environ.get, ["PASSWORD", "DEBUG", "EQUALS"])) == sys.argv[1]
      assert open("/site").read() == "costs $$5"
      open("/data/written", "w").close()
      assert stat.S_ISSOCK(os.stat("/var/run/docker.sock").st_mode)
      assert open("/etc/node").read()
