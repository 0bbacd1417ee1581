<?php
// Installs the site or upgrades its database, as `wp core install` and `wp core update-db` do.
define('WP_INSTALLING', true);
$_SERVER['HTTP_HOST'] = 'localhost:8000';

// WordPress would exit with 0 if the database is not up.
new mysqli('db', 'app', 'only-for-the-benchmark', 'app');

require '/usr/share/wordpress/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';
if (is_blog_installed()) {
    wp_upgrade();
} else {
    wp_install('Blog', 'ann', 'ann@example.com', true, '', 'correct-horse');
    update_option('show_avatars', 0); // they come from another site
    $wp_rewrite->set_permalink_structure('/%postname%/');
    delete_option('rewrite_rules'); // the next request rebuilds them
}
echo "WordPress $wp_version, database version ", get_option('db_version'), "\n";
