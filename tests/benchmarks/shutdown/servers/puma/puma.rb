environment "production"
bind "tcp://0.0.0.0:8080"
pidfile "/data/pids/server.pid"
threads 32, 32
