<?php
$delays = ['/' => 20_000, '/instant' => 0, '/slow' => 4_000_000, '/health' => 0];
$path = parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH);
http_response_code(isset($delays[$path]) ? 200 : 404);
usleep($delays[$path] ?? 0);
echo "ok\n";
