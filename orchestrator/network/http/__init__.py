"""The HTTP ingress: one haproxy per node, for published ports whose service enables it."""
