module Cache
  def self.fetch(key, ttl:)
    stored = REDIS.with { |redis| redis.get("cache:#{key}") }
    stored ||= JSON.generate(yield).tap { |json| REDIS.with { |redis| redis.set("cache:#{key}", json, ex: ttl) } }
    JSON.parse(stored)
  end
end
