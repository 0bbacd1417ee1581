# The node's base image, if a registry is reachable. Otherwise pytest_swarm/cluster/images/debian_base.py bootstraps the same
# packages with mmdebstrap: keep the two in sync.
ARG BASE=debian:trixie-slim
FROM ${BASE}
COPY packages.txt /tmp/packages.txt
RUN apt-get update \
 && sed 's/#.*//' /tmp/packages.txt \
  | DEBIAN_FRONTEND=noninteractive xargs apt-get install --yes --no-install-recommends \
 && rm -rf /tmp/packages.txt /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
