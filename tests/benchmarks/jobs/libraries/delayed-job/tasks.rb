require "logger"
require "active_record"
require "delayed_job_active_record"
require "redis"

$stdout.sync = true
ActiveRecord::Base.establish_connection("mysql2://shop:example@broker/shop")
STORE = Redis.new(host: "store")

def record(event, order)
  STORE.hset(event, order, Time.now.to_f)
end

SendMail = Struct.new(:order) do
  def perform
    record("started", order)
    sleep Float(ENV.fetch("JOB_SECONDS"))
    record("ended", order)
  end
end

def enqueue(order)
  ActiveRecord::Base.connection_pool.with_connection { Delayed::Job.enqueue(SendMail.new(order)) }
end
