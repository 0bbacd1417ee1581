image: pr-ruby:1
job_seconds: 2
services:
  web: {command: puma --port 8000 --environment production}
  worker: {command: sidekiq --require ./tasks.rb}

old-worker:
  truth: The job gets a new argument. The old worker raises ArgumentError, and moves the job to the dead set.
  edits:
    perform(order): perform(order, language = "en")
    perform_async(order): perform_async(order, "de")

lost-at-stop:
  truth: The worker is killed before its timeout of 25 s, at which it would enqueue the running jobs again. They never return.
  code: job-grace-too-short
  worker: {stop_grace_period: 1s}
