require "securerandom"
require "./tasks"

run(lambda do |request|
  body = File.read("home.txt")
  if request.values_at("REQUEST_METHOD", "PATH_INFO") == ["POST", "/orders"]
    order = SecureRandom.hex
    enqueue(order)
    record("enqueued", order)
    body = "Thank you\n"
  end
  [200, { "Content-Type" => "text/plain", "Connection" => "close" }, [body]]
end)
