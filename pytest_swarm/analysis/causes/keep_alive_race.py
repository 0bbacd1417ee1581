"""A request that meets the close of its keep-alive connection, and how a client survives that. Pure."""

from __future__ import annotations

from pytest_swarm.analysis.causes.fixes import Advice, Fix
from swarm_loadgen.record import CLOSED_EARLY, RESET, ClientRecord

_RETRY = "The service never received the request: make clients retry it, as browsers do."
_RETRY_IN_LOCUST = (
    "The service never received the request, and no server can prevent this race. Browsers retry such a request, and "
    "other clients must too. These lines make an HttpUser retry once after a read error; `abandoned=0` still tests the "
    "stop:"
)
_LOCUST_LINES = """\
# in the Locust file, at the start of each HttpUser's on_start
from urllib3 import Retry
retry = Retry(total=1, connect=0, allowed_methods=None, respect_retry_after_header=False)
for adapter in self.client.adapters.values():
    adapter.max_retries = retry"""


def was_cut_on_reuse(record: ClientRecord) -> bool:
    """Whether a connection that had served an earlier request was closed before any response to this one."""
    is_reused = record.reused or record.nth_on_connection > 1
    return is_reused and record.request_class in (RESET, CLOSED_EARLY) and record.status is None


def retry_advice(*, is_of_locust_file: bool) -> Advice:
    return (_RETRY_IN_LOCUST, [Fix(instruction=_LOCUST_LINES)]) if is_of_locust_file else (_RETRY, [])
