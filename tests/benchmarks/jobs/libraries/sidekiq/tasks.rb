require "sidekiq"

$stdout.sync = true
Redis.silence_deprecations = true # Debian's Sidekiq is older than its Redis client
Sidekiq.configure_client { |config| config.redis = { url: "redis://broker" } }
Sidekiq.configure_server { |config| config.redis = { url: "redis://broker" } }
STORE = ConnectionPool.new(size: 10) { Redis.new(host: "store") }

def record(event, order)
  STORE.with { |store| store.hset(event, order, Time.now.to_f) }
end

class SendMail
  include Sidekiq::Job
  sidekiq_options retry: 0 # a retry on the new worker would hide the failure from the store

  def perform(order)
    record("started", order)
    sleep Float(ENV.fetch("JOB_SECONDS"))
    record("ended", order)
  end
end

def enqueue(order)
  SendMail.perform_async(order)
end
