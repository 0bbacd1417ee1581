x-backend: &backend
  build: backend
  image: helpdesk-backend
  environment:
    MONGO_URL: mongodb://mongo:27017/helpdesk
    S3_ENDPOINT: s3:8333
    S3_ACCESS_KEY: helpdesk
    S3_SECRET_KEY: example-secret
    TOKEN_SECRET: an-example-secret-of-32-characters
  depends_on: [mongo, s3]
  stop_grace_period: 30s

services:
  web:
    build: frontend
    image: helpdesk-frontend
    ports: ["8080:80"]
    depends_on: [api]
    healthcheck:
      test: [CMD, wget, -qO-, "http://127.0.0.1/"]
      interval: 3s
    deploy:
      update_config: {order: start-first}

  api:
    <<: *backend
    healthcheck:
      test: [CMD, wget, -qO-, "http://127.0.0.1:8000/api/health"]
      interval: 3s
      timeout: 5s
      start_period: 60s
    deploy:
      replicas: 2
      update_config: {order: start-first}

  worker:
    <<: *backend
    command: [python, -m, app.worker]

  mongo:
    image: pr-support-mongo:8
    volumes: ["mongodata:/data/db"]

  s3:
    image: pr-support-seaweedfs:4
    command: [server, -dir=/data, -s3, -ip=127.0.0.1, -ip.bind=0.0.0.0, -master.volumeSizeLimitMB=64, -master.telemetry=false]
    environment:
      AWS_ACCESS_KEY_ID: helpdesk
      AWS_SECRET_ACCESS_KEY: example-secret
    volumes: ["s3data:/data"]

volumes:
  mongodata:
  s3data:
