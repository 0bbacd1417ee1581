services:
  cache:
    extends: {file: base.yml, service: quick}
    mem_limit: 200m
    environment: {PORT: 8081}
    networks: [outside]
    deploy: {placement: {constraints: [node.hostname == cache-1.example.com]}}

networks:
  outside: {external: true, name: host}
