services:
  nginx:
    image: edge:1
    entrypoint: ["/usr/sbin/nginx", "-e", "stderr", "-p", "/", "-c", "/front.conf"]
    configs: [{source: nginx, target: /front.conf}]
    ports: ["80:80"]
  web:
    image: stack-shop:1
    environment: {BLOCK_SECONDS: "0.1"}
    deploy: {replicas: 2}
configs:
  nginx: {file: ./nginx.conf}
