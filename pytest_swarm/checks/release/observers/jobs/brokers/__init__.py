"""Watches the queues in Redis, RabbitMQ and tables: follows their jobs, and finds the queues that only grow."""
