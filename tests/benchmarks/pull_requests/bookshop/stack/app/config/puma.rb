bind "tcp://0.0.0.0:3000"
environment ENV.fetch("APP_ENV", "development")
threads 5, 5
raise_exception_on_sigterm false
