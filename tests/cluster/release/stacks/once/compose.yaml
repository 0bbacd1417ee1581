# What ends by itself, what does not run at all, and a port on which nobody listens.
services:
  web:
    image: stack-shop:1
    ports: ["8080:8080", "8443:8443"]
    deploy: {replicas: 2}

  migrate:
    image: stack-shop:1
    entrypoint: [sh, -c, "sleep 1; echo migrated"]
    deploy: {restart_policy: {condition: none}}

  seed:
    image: stack-shop:1
    entrypoint: [sh, -c, "echo seeded"]
    deploy: {mode: replicated-job, replicas: 2}

  clean:
    image: stack-shop:1
    entrypoint: [sh, -c, "echo cleaned"]
    deploy: {mode: global-job}

  debug:
    image: stack-shop:1
    deploy: {replicas: 0}
