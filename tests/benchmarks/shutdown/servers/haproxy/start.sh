./server &
exec haproxy -W -db -f haproxy.cfg
