services:
  agent:
    image: stack-shop:1
    environment: ["BLOCK_SECONDS=0.1"]
    ports:
      - target: 8080
        published: 9100
        mode: host
    deploy:
      mode: global
