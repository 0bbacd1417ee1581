<?php
$wgSitename = 'Wiki';
$wgServer = 'http://' . ($_SERVER['HTTP_HOST'] ?? 'localhost:8000');
$wgScriptPath = '';
$wgArticlePath = '/wiki/$1';
$wgSecretKey = 'only-for-the-benchmark';
$wgDefaultSkin = 'vector';
wfLoadSkin('Vector');

$wgDBserver = 'db';
$wgDBname = 'app';
$wgDBuser = 'app';
$wgDBpassword = 'only-for-the-benchmark';

// The replicas share only the database. Each keeps its own version's messages in files.
$wgMainCacheType = CACHE_NONE;
$wgCacheDirectory = '/var/cache/mediawiki';
$wgLocalisationCacheConf['store'] = 'array';

// Sessions have their own table, because update.php empties the default one.
$wgObjectCaches['sessions'] = ['class' => SqlBagOStuff::class, 'tableName' => 'sessions'];
$wgSessionCacheType = 'sessions';

$wgEnableEmail = false;
$wgPingback = false;
$wgDebugLogGroups = ['exception' => 'php://stderr'];
