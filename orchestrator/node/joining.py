"""A node's requests to the managers: fetch the root certificate, join, renew its certificate, and leave."""

import asyncio
import hmac
import logging
import ssl
from collections.abc import Sequence
from http import HTTPStatus

import aiohttp
import msgspec

from orchestrator.model.errors import InvalidArgument, JoinRefused, Unavailable
from orchestrator.model.session import REDIRECT_HEADER, JoinReply, JoinRequest, RenewRequest
from orchestrator.pki.authority import INVALID_TOKEN, TOKEN, digest_of
from orchestrator.state.levels import MAX_FEATURE_LEVEL

logger = logging.getLogger(__name__)

ATTEMPT_TIMEOUT_S = 15.0
RETRY_INTERVAL_S = 0.2
CONNECT_TIMEOUT_S = 2.0
ROOT_ATTEMPT_TIMEOUT_S = 5.0
LEAVE_ATTEMPTS = 8

CA_FINGERPRINT_MISMATCH = "remote CA does not match fingerprint"
"""Docker's message for a root CA that does not match the token's digest."""
_ROOT_SIZE_MAX = 64 * 2**10


async def join(request: JoinRequest, managers: Sequence[str], tls: ssl.SSLContext, timeout_s: float) -> JoinReply:
    """Join through any of the managers; gives up after `timeout_s` seconds.

    Raises `JoinRefused` when a manager refuses, and `Unavailable` when none admitted the node in time.
    """
    reply = await _post(managers, "/join", msgspec.json.encode(request), tls, timeout_s)
    return msgspec.json.decode(reply, type=JoinReply)


async def become_raft_member(managers: Sequence[str], tls: ssl.SSLContext, timeout_s: float) -> None:
    """Request to become a voter, once this manager's Raft transport listens. Raises as `join` does."""
    await _post(managers, "/raft", str(MAX_FEATURE_LEVEL).encode(), tls, timeout_s)


async def renew(request: RenewRequest, managers: Sequence[str], tls: ssl.SSLContext, timeout_s: float) -> JoinReply:
    """Request a new certificate for this node, with its desired role. Raises as `join` does."""
    reply = await _post(managers, "/renew", msgspec.json.encode(request), tls, timeout_s)
    return msgspec.json.decode(reply, type=JoinReply)


async def leave(managers: Sequence[str], tls: ssl.SSLContext, timeout_s: float) -> bool:
    """Notify the managers that this node is leaving. Returns whether one of them confirmed it.

    Each manager is tried once. A response may take up to `timeout_s` seconds, because the node's tasks are drained
    first.
    """
    addresses = list(managers)
    timeout = aiohttp.ClientTimeout(total=timeout_s, sock_connect=CONNECT_TIMEOUT_S)
    async with aiohttp.ClientSession(timeout=timeout) as http:
        for attempt in range(LEAVE_ATTEMPTS):
            if not addresses:
                break
            address = addresses.pop(0)
            try:
                async with http.post(f"https://{address}/leave", ssl=tls) as response:
                    if response.ok:
                        return True
                    logger.info(
                        "%s refused to let this node leave: %s %s", address, response.status, await response.text()
                    )
                    if leader := response.headers.get(REDIRECT_HEADER):
                        addresses = _move_to_front(leader, addresses)
                    elif response.status == HTTPStatus.MISDIRECTED_REQUEST:
                        # There is no leader at the moment: retry.
                        addresses.append(address)
                        await asyncio.sleep(RETRY_INTERVAL_S * attempt)
            except (aiohttp.ClientError, OSError, TimeoutError) as error:
                logger.info("%s did not respond: %s", address, error)
    return False


async def _post(managers: Sequence[str], path: str, body: bytes, tls: ssl.SSLContext, timeout_s: float) -> bytes:
    addresses = list(managers)
    try:
        async with asyncio.timeout(timeout_s), aiohttp.ClientSession() as http:
            while True:
                # Each manager is tried only once per round, even if another redirects to it: during an election,
                # managers redirect to one another.
                remaining, tried = list(addresses), set[str]()
                while remaining:
                    address = remaining.pop(0)
                    tried.add(address)
                    response = await _post_once(http, f"https://{address}{path}", body, tls)
                    if isinstance(response, bytes):
                        return response
                    if response is not None:
                        addresses = _move_to_front(response, addresses)
                        remaining = remaining if response in tried else _move_to_front(response, remaining)
                await asyncio.sleep(RETRY_INTERVAL_S)
    except TimeoutError:
        raise Unavailable("Timeout was reached before node joined.") from None


def _move_to_front(address: str, addresses: Sequence[str]) -> list[str]:
    return [address, *(other for other in addresses if other != address)]


async def _post_once(http: aiohttp.ClientSession, url: str, body: bytes, tls: ssl.SSLContext) -> bytes | str | None:
    """The response body, the leader's address for a redirect, or None if this manager is unavailable."""
    timeout = aiohttp.ClientTimeout(total=ATTEMPT_TIMEOUT_S)
    try:
        async with http.post(url, data=body, ssl=tls, timeout=timeout) as response:
            if response.ok:
                return await response.read()
            text = await response.text()
            if response.status == 400:
                raise JoinRefused(text)
            logger.info("%s returned %s: %s", url, response.status, text)
            return response.headers.get(REDIRECT_HEADER)
    except (aiohttp.ClientError, OSError, TimeoutError) as error:
        logger.info("%s did not respond: %s", url, error)
        return None


async def download_root_ca(remotes: Sequence[str], token: str, timeout_s: float) -> str:
    """The root certificate, PEM, from any of the managers ("address:port"), verified by the token's digest.

    Raises `InvalidArgument` for a malformed token, or when a manager serves another root, as an impostor would. Raises
    `Unavailable` when no manager responded within `timeout_s` seconds.
    """
    match = TOKEN.fullmatch(token)
    if match is None:
        raise InvalidArgument(INVALID_TOKEN)
    failure: Exception | None = None
    try:
        async with asyncio.timeout(timeout_s), aiohttp.ClientSession() as http:
            while True:
                for remote in remotes:
                    try:
                        return _check_root(await _fetch_root(http, remote), match[1])
                    except (aiohttp.ClientError, OSError, UnicodeDecodeError) as error:
                        failure = error
                await asyncio.sleep(RETRY_INTERVAL_S)
    except TimeoutError:
        text = f"could not get the root certificate from {', '.join(remotes)}: {failure or 'no response'}"
        raise Unavailable(text) from failure


async def _fetch_root(http: aiohttp.ClientSession, remote: str) -> str:
    # The connection cannot be verified yet: the token's digest authenticates the root.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    timeout = aiohttp.ClientTimeout(total=ROOT_ATTEMPT_TIMEOUT_S)
    async with http.get(f"https://{remote}/ca", ssl=context, timeout=timeout) as response:
        response.raise_for_status()
        received = bytearray()
        async for chunk in response.content.iter_any():
            received += chunk
            if len(received) > _ROOT_SIZE_MAX:
                raise InvalidArgument(CA_FINGERPRINT_MISMATCH)
        return received.decode()


def _check_root(ca_pem: str, digest: str) -> str:
    if not hmac.compare_digest(digest_of(ca_pem), digest):
        raise InvalidArgument(f"{CA_FINGERPRINT_MISMATCH}. Expected: {int(digest, 36):064x}")
    return ca_pem
