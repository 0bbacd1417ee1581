$stdout.sync = true

require "active_record"
require "json"
require "openssl"
require "sidekiq"

Redis.silence_deprecations = true
REDIS = ConnectionPool.new(size: 5) { Redis.new }

ActiveRecord::Base.establish_connection(url: ENV.fetch("DATABASE_URL"), pool: 5)

require_relative "../lib/cache"
require_relative "../lib/models"
require_relative "../lib/jobs"
