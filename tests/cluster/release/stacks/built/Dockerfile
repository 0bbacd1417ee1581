FROM stack-shop:1
ENTRYPOINT ["/docker-swarm-test"]
