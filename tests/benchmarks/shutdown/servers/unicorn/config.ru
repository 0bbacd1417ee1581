DELAYS = { "/" => 0.02, "/instant" => 0, "/slow" => 4, "/health" => 0 }.freeze

run lambda { |env|
  path = env["PATH_INFO"]
  sleep DELAYS.fetch(path, 0)
  [DELAYS.key?(path) ? 200 : 404, { "Content-Length" => "3" }, ["ok\n"]]
}
