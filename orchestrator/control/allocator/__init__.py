"""Allocates resources that must be unique in the cluster: subnets, addresses, published ports."""
