<?php
// There is no mail server.
add_filter('pre_wp_mail', '__return_true');
