# Traefik in front, which goes by the name that it is asked for, and has a certificate of its own making.
services:
  traefik:
    image: stack-traefik:3
    command:
      - /traefik
      - --providers.swarm=true
      - --providers.swarm.exposedbydefault=false
      - --entrypoints.web.address=:80
      - --entrypoints.websecure.address=:443
    ports: ["80:80", "443:443"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    deploy:
      placement:
        constraints: [node.role == manager]

  web:
    image: stack-shop:1
    environment:
      BLOCK_SECONDS: "0.05"
      GRACEFUL: "1"
    deploy:
      replicas: 2
      update_config:
        order: start-first
      labels:
        traefik.enable: "true"
        traefik.http.routers.web.rule: Host(`shop.example`)
        traefik.http.routers.web.entrypoints: websecure
        traefik.http.routers.web.tls: "true"
        traefik.http.services.web.loadbalancer.server.port: "8080"
