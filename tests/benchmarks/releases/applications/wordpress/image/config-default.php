<?php
define('DB_HOST', 'db');
define('DB_NAME', 'app');
define('DB_USER', 'app');
define('DB_PASSWORD', 'only-for-the-benchmark');
define('DB_CHARSET', 'utf8mb4');
foreach (['AUTH', 'SECURE_AUTH', 'LOGGED_IN', 'NONCE'] as $name) {
    define("{$name}_KEY", "only for the benchmark: $name key");
    define("{$name}_SALT", "only for the benchmark: $name salt");
}

// The site has any address, and the same cookies at all of them.
define('WP_HOME', "http://{$_SERVER['HTTP_HOST']}");
define('WP_SITEURL', WP_HOME);
define('COOKIEHASH', md5('site'));

define('WP_DEFAULT_THEME', 'twentytwentythree');
define('DISALLOW_FILE_MODS', true);
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
