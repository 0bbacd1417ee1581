version: "3.8"

services:
  web:
    image: stack-shop:${SHOP_VERSION:-1}
    env_file: ./web.env
    ports:
      - "8080:8080"
    deploy:
      replicas: 2
      update_config:
        parallelism: 1
        order: start-first

  worker:
    image: stack-shop:1
    env_file: ./web.env
    environment:
      VERSION: ${SHOP_VERSION:-1}
