"""Watches a stack's Redis and RabbitMQ brokers: follows their jobs, and finds the queues that only grow."""
