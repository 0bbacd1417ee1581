listen "0.0.0.0:8080"
worker_processes 16
preload_app true
timeout 30
