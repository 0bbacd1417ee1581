"""What `docs/reference/api.md` lists: each name is a promise. `tests/manual/reference.py` renders it."""

from __future__ import annotations

import pytest_swarm

INTRODUCTION = """\
# Reference

Fixtures need no import; import the classes as in `from pytest_swarm import Cluster`. Times are in seconds. An argument
may also be a duration such as `"30s"`, one item for a list, or `KEY=VALUE` texts for a dict. Any other type, or a
misspelt keyword, raises `BadArgument` (a load: `BadLoad`) at once. The names here [are stable](upgrading.md).
The [codes of findings](findings.md) have their own page."""

MEMBERS: dict[type, str] = {
    pytest_swarm.Cluster: """deploy create_network deploy_stack service dns nodes leader node api load_images drain
        activate kill_task wait_for_leader failover_seconds heal""",
    pytest_swarm.Service: "update rollback scale reconfigure check_shutdown remove tasks nodes logs inspect",
    pytest_swarm.Load: "load",
    pytest_swarm.LoadRun: """lost duplicates versions longest_gap update_seconds writes unproven_reasons not_checked
        causes ledger result explain""",
    pytest_swarm.Watch: "watch",
    pytest_swarm.Stack: "release prepare_release rollback remove",
    pytest_swarm.Release: "migrate update rollback",
    pytest_swarm.ComposeSwitch: "serve",
    pytest_swarm.VersionSwitch: "serve",
    pytest_swarm.Record: "record",
    pytest_swarm.Recording: "base_url replay",
    pytest_swarm.Result: "status findings audits",
    pytest_swarm.ReplayAudit: "headline",
    pytest_swarm.ShutdownAudit: "abandoned fault not_tested remedy stops explain",
    pytest_swarm.Ledger: "sent lost losses counts kinds percentile",
    pytest_swarm.DnsLedger: "changes stale_seconds stale_answers wrong_answers incomplete_answers outages explain",
    pytest_swarm.Fault: "node seconds heal",
    pytest_swarm.Healthcheck: "Healthcheck",
}
"""The classes that have a section, and their members, in the order of the page."""

FAULTS = (
    "kill kill_leader lose_node_of restart pause resume kill_swarmd kill_engine partition isolate drop fill_disk "
    "skew_clock"
)
"""The methods of `Cluster` that `docs/guide/scaling-dns-failover.md` describes."""

BRIEF_MEMBERS: dict[type, str] = {
    pytest_swarm.DnsWatch: "ledger",
    pytest_swarm.Entry: "request_class kind story",
    pytest_swarm.ExistingSwarm: "service stack",
    pytest_swarm.LossCause: "code count losses advice",
    pytest_swarm.Node: "name address client forward",
    pytest_swarm.Operation: "name seconds",
    pytest_swarm.RunFinding: "code",
}
"""The classes of which only these signatures are shown."""

NOTES: dict[type, str] = {
    pytest_swarm.LoadRun: "The `Run` of `watch` has the same members.",
}

SHARED_SETTINGS = {
    "rate": "Requests per second, on a fixed schedule: an open load.",
    "method": "The HTTP method. With a body, the default is POST.",
    "headers": "The headers of each request.",
    "body": "The body, as text or bytes. It is sent as it is, so give its Content-Type in `headers`.",
    "json": "A value to send as a JSON body, with that Content-Type.",
    "body_bytes": "Send a generated body of this size.",
    "body_seconds": "Spread the upload of the body over this time.",
    "connect_timeout": "How long a request may wait for its connection. In `watch`, the default is `timeout`.",
    "read_timeout": "How long a request may wait for its response. In `watch`, the default is `timeout`.",
    "expect": 'Successful statuses, such as `(200, 404)` (default: 2xx; `watch`: `"200-399"`).',
    "contains": "Text that a response must contain.",
    "until": "Text that a response must end with.",
    "status_only": "Infer no losses from the content of a response, such as an error page with the status 200.",
    "cookies": "Keep cookies between requests.",
    "assets": "Also request the page's assets.",
    "connect_to": "Connect to another address than that of the URL, as curl's `--connect-to` does.",
    "insecure": "Accept any TLS certificate.",
    "cacert": "The CA certificates to verify the server with: the `Path` of a PEM file, or its text.",
    "read_back read_back_contains read_back_timeout": "[Read each write back](read-back.md).",
    "websocket websocket_message websocket_heartbeat": "[Keep WebSockets open](../guide/loads.md).",
    "workers remote_workers master_address": "[Share the load among processes](load-generator.md#several-processes).",
}
"""The keywords of both `load` and `watch`. They share a row only if one description fits all."""

LOAD_SETTINGS = {
    "users": "The number of clients in a closed load. Each sends its next request when the previous one has ended.",
    "requests": "How many requests a closed load sends in total. With `None`, it outlasts the `with` block.",
    "deadline": "The time limit of a closed load.",
    "failure_pause": "How long a client of a closed load pauses after a failed request.",
    "first_source_port": "The first of the fixed ports from which the clients of a closed load connect.",
    "duration": "How long a load with `rate`, `users` or `locustfile` lasts.",
    "late_after": "The run is invalid if a request of an open load is this far behind its schedule.",
    "minimum_rate": "The run is invalid if it sends fewer requests per second.",
    "url": "The URL as users request it.",
    "scheme port path": "An alternative to `url`. The default port is the first published one, and any TLS "
    "certificate is accepted.",
    "targets": 'The nodes that get requests, in turn: their names, `"all-nodes"` or `"task-nodes"`.',
    "longest_request": "How long a request must survive [the stop of a task](shutdown.md#longer-requests).",
    "keep_alive": "Reuse connections (default: one for each request).",
    "stream": "Keep event streams open at this path.",
    "before": "How long a Locust file [measures the old version](locust-files.md#phases).",
    "locustfile env options tags exclude_tags": "[Run a Locust file](locust-files.md).",
    "sweep": "`False` turns off the [sweeps](sweeps.md) of a release.",
}
"""The keywords that `watch` lacks."""

WATCH_SETTINGS = {
    "after": "How long requests continue after the `with` block.",
    "timeout": "Sets both `connect_timeout` and `read_timeout`.",
}
"""The keywords that `load` lacks."""
