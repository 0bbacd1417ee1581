services:
  web:
    image: stack-shop:1
    entrypoint: [sh, -c, "echo there is no DATABASE_URL >&2; exit 3"]
    ports: ["8080:8080"]
