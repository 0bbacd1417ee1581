"""haproxy's configuration file: one listener for all published ports, and empty backends that are filled at run time.

A change never needs a reload, which would leave an old process behind with the old servers. Comments in the template
explain each setting.

A service can opt in to two features:

* Safe requests (GET, HEAD, OPTIONS) are retried when their task dies. They pass haproxy twice. The inner pass waits for
  a task like any other, and closes without a response if the task dies. Then the outer pass retries the request once,
  after a pause: a task that is being killed may still accept connections.
* Safe requests share connections to the tasks. The others still use one each. An idle connection occupies a worker on a
  server that handles few at a time. And `retry-on` cannot distinguish a connection that was closed before the request
  from a task that the request has crashed.

Pure.
"""

from orchestrator.model.http_ingress import DEFAULT_QUEUE_TIMEOUT_S

PORT = 7947
"""haproxy's port, on all addresses. The kernel redirects connections to published ports there. Only the port is
translated: a redirect to the loopback would need `route_localnet`, which exposes the loopback to neighbouring hosts."""

PORTS_MAP = "virt@ports"
RETRYING_PORTS = "virt@repeating"
"""The ACL of published ports whose safe requests are retried."""
REUSING_PORTS = "virt@reusing"
"""The map of published ports whose safe requests reuse connections to the tasks."""
REUSED = "safe"
"""The value of each entry in `REUSING_PORTS`."""
HOLD_SERVER = "hold"
"""The unreachable backup server that keeps requests queued while a backend has no task."""
STATIC_SERVERS = (HOLD_SERVER, "first", "again")
"""The servers that are not tasks. "first" and "again" take the first attempt and the retry of a safe request."""

MAX_CONNECTIONS = 8000
"""Client connections per node, including idle ones. Further connections wait in the kernel's backlog."""
MAX_REQUESTS = 1000
"""Concurrent requests per published port and node, including queued ones. Further requests get a 503."""

MAX_HEADERS = 1000
"""Headers per request or response."""

_UNSAFE_HEADERS = "[^a-z0-9,-]|(^|,)(content-length|transfer-encoding|upgrade)(,|$)"
"""Matches request header names with which a task may see a body that haproxy does not, or the protocol may change."""
_REUSE_WINDOW_MS = 250
SERVER_OPTIONS = (
    f"pool-conn-name date(0,ms),div({_REUSE_WINDOW_MS}),concat(-,txn.reuses) "
    f"pool-purge-delay {_REUSE_WINDOW_MS}ms pool-low-conn {MAX_REQUESTS}"
)
"""Settings of every task's server. A connection is reused only within the 250 ms window in which it was opened, because
the window is part of its pool name. So no connection is reused after a longer idle time, and no server closes one that
early. `pool-low-conn` admits new connections to the pool before the old ones are closed."""

_INNER = "abns@swarm-ingress"
_BACKENDS = {5: 20, 10: 20, int(DEFAULT_QUEUE_TIMEOUT_S): 200, 60: 20}
"""The number of backends for each queue timeout, in seconds."""

_TEMPLATE = f"""\
global
    no strict-limits
    maxconn {3 * MAX_CONNECTIONS}
    user haproxy
    group haproxy
    stats socket SOCKET mode 600 level admin
    stats maxconn 50
    stats timeout 60s
    tune.bufsize 65536
    tune.http.maxhdr {MAX_HEADERS}
defaults common
    mode http
    timeout connect 1s
    # A client may pause a download or an upload, and a task may take long to respond, as in the mesh. If its node
    # dies, swarmd aborts its requests.
    timeout client 1h
    timeout server 1h
    timeout queue 30s
    # Idle connections stay open for longer than most clients keep them. Otherwise haproxy might close one just when the
    # next request comes. That includes connections without a request so far: browsers and pools preconnect.
    # haproxy cannot distinguish them from clients that send headers slowly, so both have the same timeout.
    timeout http-request 10m
    timeout http-keep-alive 10m
    # A WebSocket may be idle, as in the mesh.
    timeout tunnel 5d
    # Only requests that no task received are retried. Otherwise a poison request could kill every task: haproxy
    # has one number of retries for all causes.
    retry-on conn-failure
    option redispatch 1
    option abortonclose
    # Connections to tasks are closed after each response. A task may close an idle connection just as a request comes,
    # and haproxy cannot know whether it was read. This closes only connections without "Connection: keep-alive", and
    # clients cannot send that through haproxy.
    option http-server-close
    # TCP keepalive detects clients that vanished without closing the connection.
    option clitcpka
    clitcpka-idle 60s
    clitcpka-intvl 15s
    clitcpka-cnt 8
    # Malformed requests are passed on, because the mesh does that, too: raw UTF-8 in a path, for example. They cannot
    # be used for request smuggling: only requests with ordinary headers and no body share connections.
.if version_atleast(3.1)
    option accept-unsafe-violations-in-http-request
.else
    option accept-invalid-http-request
.endif
defaults by-port from common
    # This is the port that the client connected to, although the connection was redirected (SO_ORIGINAL_DST).
    http-request set-var(txn.backend) dst_port,map_int({PORTS_MAP})
    acl is_safe method GET HEAD OPTIONS
    acl is_special req.hdr_names -m reg '{_UNSAFE_HEADERS}'
    http-request set-var(txn.is_plain) bool(true) if is_safe !is_special
    # "http-reuse safe", the default, gives an open connection only to a client's second and later requests: those are
    # the ones that clients themselves retry.
    http-request set-var(txn.reuses) dst_port,map_int({REUSING_PORTS}) if {{ var(txn.is_plain) -m found }}
    http-request add-header Connection keep-alive if {{ var(txn.reuses) -m found }}
frontend published from by-port
    bind :{PORT}
    maxconn {MAX_CONNECTIONS}
    http-request set-header X-Forwarded-For %[src]
    use_backend outer if {{ method GET HEAD OPTIONS }} {{ dst_port -f {RETRYING_PORTS} }}
    use_backend %[var(txn.backend)]
backend outer from common
    http-request set-header Connection keep-alive if {{ var(txn.is_plain) -m found }}
    # Between the two passes, each client has a connection of its own, which ends with the client's. In a pool, it would
    # outlive its client, and no other client could reuse it.
    http-reuse never
    balance first
    retries 1
    retry-on conn-failure empty-response
    http-after-response add-header Server-Timing repeated;dur=%[req.timer.queue] if {{ txn.conn_retries gt 0 }}
    default-server send-proxy-v2 set-proxy-v2-tlv-fmt(0xE0) KEY
    server first {_INNER}
    server again {_INNER}-again
frontend inner from by-port
    bind {_INNER} accept-proxy
    bind {_INNER}-again accept-proxy name again
    # The inner side never ends a connection first, so no request meets a closed one.
    timeout http-keep-alive 11m
    # This frontend trusts the PROXY header's client address, so it requires haproxy's own secret. The secret is
    # compared as a variable: haproxy 3.0 loops forever when it compares fc_pp_tlv itself with another string.
    tcp-request session set-var(sess.key) fc_pp_tlv(0xE0)
    tcp-request session reject unless {{ var(sess.key) -m str KEY }}
    tcp-request inspect-delay 500ms
    tcp-request content accept if !{{ so_name again }} or WAIT_END
    # A retried request gets a new connection. Its first attempt may have used one that the task had closed.
    http-request del-header Connection if {{ so_name again }} {{ var(txn.reuses) -m found }}
    http-request unset-var(txn.reuses) if {{ so_name again }}
    errorfile 502 /dev/null
    use_backend %[var(txn.backend)]
# A backend's number of retries is the longest wait in seconds. Nothing listens at the address of the server "hold". It
# is used while a backend has no other. A refused attempt is retried after a second, on whatever server there is then;
# so requests wait for a task. The response to a held request reports the wait, which always begins with a failed
# attempt.
"""


def render_config(admin_socket: str, key: str) -> str:
    """Render the configuration file for a haproxy with this admin socket. Only haproxy itself knows the key."""
    return _TEMPLATE.replace("SOCKET", admin_socket).replace("KEY", key) + "".join(
        f"backend {name} from common\n"
        f"    balance leastconn\n"
        f"    retries {queue_timeout}\n"
        f"    http-request deny deny_status 503 if {{ be_conn gt {MAX_REQUESTS} }}\n"
        f"    http-after-response add-header Server-Timing held;dur=%[req.timer.queue] if {{ txn.conn_retries gt 0 }}\n"
        f"    server {HOLD_SERVER} 127.0.0.1:1 backup\n"
        for queue_timeout in _BACKENDS
        for name in _names(queue_timeout)
    )


def backends_for(queue_timeout: float) -> tuple[str, ...]:
    """The names of the backends whose queue timeout is `queue_timeout` seconds, or the next longer one."""
    return _names(min(offered for offered in _BACKENDS if offered >= queue_timeout))


def _names(queue_timeout: int) -> tuple[str, ...]:
    return tuple(f"hold{queue_timeout}-{number}" for number in range(_BACKENDS[queue_timeout]))
