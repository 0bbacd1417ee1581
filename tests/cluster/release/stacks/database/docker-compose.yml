services:
  db:
    image: stack-shop:1
    entrypoint: ["python3", "/db.py"]
    configs: [{source: db, target: /db.py}]
    secrets: [db_password]
    volumes: ["db_data:/var/lib/db"]
    deploy:
      placement:
        constraints: ["node.labels.storage == fast"]

  web:
    image: stack-shop:1
    entrypoint: ["python3", "/web.py"]
    configs: [{source: web, target: /web.py}]
    secrets: [db_password]
    ports: ["8000:8000"]
    depends_on: [db]
    healthcheck:
      test: ["CMD", "python3", "/web.py", "--check"]
      interval: 1s
    deploy:
      replicas: 2
      restart_policy: {condition: any, delay: 1s}

configs:
  db: {file: ./db.py}
  web: {file: ./web.py}
secrets:
  db_password: {file: ./db_password.txt}
volumes:
  db_data:
