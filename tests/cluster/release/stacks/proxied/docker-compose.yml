services:
  nginx:
    image: edge:1
    command: /edge
    ports: ["80:80"]
    environment: {UPSTREAM: tasks.web}
    networks: [front]
  web:
    image: stack-shop:1
    environment: {BLOCK_SECONDS: "0.1"}
    deploy: {replicas: 3}
    networks: [front]

networks:
  front:
