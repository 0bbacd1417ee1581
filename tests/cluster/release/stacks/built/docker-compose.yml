services:
  web:
    build: .
    ports: ["8080:8080"]
    environment: {BLOCK_SECONDS: 0.1}
    deploy: {replicas: 2}
