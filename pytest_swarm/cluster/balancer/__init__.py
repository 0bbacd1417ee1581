"""The stand-in for IPVS: a program that runs in each node of Docker's swarm mode if the kernel has none.

Docker still creates its overlay networks and a namespace for each network's balancer, and still decides which tasks get
traffic and when. This program applies those decisions with nftables. It imports only the standard library.
"""
