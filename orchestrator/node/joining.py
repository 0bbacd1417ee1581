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
from orchestrator.state.levels import LEVEL

logger = logging.getLogger(__name__)

ATTEMPT_DEADLINE_S = 15.0
RETRY_INTERVAL_S = 0.2
CONNECT_DEADLINE_S = 2.0
ROOT_ATTEMPT_DEADLINE_S = 5.0
LEAVE_ATTEMPTS = 8

FOREIGN_ROOT = "remote CA does not match fingerprint"
"""Docker's text for a root that is not the token's."""
_ROOT_SIZE_MAX = 64 * 2**10


async def join(request: JoinRequest, managers: Sequence[str], tls: ssl.SSLContext, deadline: float) -> JoinReply:
    """Join by any of the managers; gives up after `deadline` seconds.

    Raises `JoinRefused` when a manager refuses, and `Unavailable` when none admitted the node in time.
    """
    reply = await _post(managers, "/join", msgspec.json.encode(request), tls, deadline)
    return msgspec.json.decode(reply, type=JoinReply)


async def become_raft_member(managers: Sequence[str], tls: ssl.SSLContext, deadline: float) -> None:
    """Ask to become a voter, once this manager's Raft transport listens. Raises as `join` does."""
    await _post(managers, "/raft", str(LEVEL).encode(), tls, deadline)


async def renew(request: RenewRequest, managers: Sequence[str], tls: ssl.SSLContext, deadline: float) -> JoinReply:
    """A new certificate for this member, with the role that it is to have now. Raises as `join` does."""
    reply = await _post(managers, "/renew", msgspec.json.encode(request), tls, deadline)
    return msgspec.json.decode(reply, type=JoinReply)


async def leave(managers: Sequence[str], tls: ssl.SSLContext, deadline: float) -> bool:
    """Ask the managers to let this node leave. Returns whether one of them did.

    Each is asked once. An answer may take up to `deadline` seconds, because the node's tasks are drained first.
    """
    addresses = list(managers)
    timeout = aiohttp.ClientTimeout(total=deadline, sock_connect=CONNECT_DEADLINE_S)
    async with aiohttp.ClientSession(timeout=timeout) as http:
        for attempt in range(LEAVE_ATTEMPTS):
            if not addresses:
                break
            address = addresses.pop(0)
            try:
                async with http.post(f"https://{address}/leave", ssl=tls) as answer:
                    if answer.ok:
                        return True
                    logger.info("%s refused to let this node leave: %s %s", address, answer.status, await answer.text())
                    if leader := answer.headers.get(REDIRECT_HEADER):
                        addresses = _first(leader, addresses)
                    elif answer.status == HTTPStatus.MISDIRECTED_REQUEST:
                        # There is no leader at the moment: ask again.
                        addresses.append(address)
                        await asyncio.sleep(RETRY_INTERVAL_S * attempt)
            except (aiohttp.ClientError, OSError, TimeoutError) as error:
                logger.info("%s did not respond: %s", address, error)
    return False


async def _post(managers: Sequence[str], path: str, body: bytes, tls: ssl.SSLContext, deadline: float) -> bytes:
    addresses = list(managers)
    try:
        async with asyncio.timeout(deadline), aiohttp.ClientSession() as http:
            while True:
                # Each is asked only once, even if another names it as the leader: during an election managers name one
                # another.
                waiting, asked = list(addresses), set[str]()
                while waiting:
                    address = waiting.pop(0)
                    asked.add(address)
                    answer = await _ask(http, f"https://{address}{path}", body, tls)
                    if isinstance(answer, bytes):
                        return answer
                    if answer is not None:
                        addresses = _first(answer, addresses)
                        waiting = waiting if answer in asked else _first(answer, waiting)
                await asyncio.sleep(RETRY_INTERVAL_S)
    except TimeoutError:
        raise Unavailable("Timeout was reached before node joined.") from None


def _first(address: str, addresses: Sequence[str]) -> list[str]:
    return [address, *(other for other in addresses if other != address)]


async def _ask(http: aiohttp.ClientSession, url: str, body: bytes, tls: ssl.SSLContext) -> bytes | str | None:
    """The reply; or the address of the leader to ask instead; or None when this manager cannot help now."""
    timeout = aiohttp.ClientTimeout(total=ATTEMPT_DEADLINE_S)
    try:
        async with http.post(url, data=body, ssl=tls, timeout=timeout) as answer:
            if answer.ok:
                return await answer.read()
            text = await answer.text()
            if answer.status == 400:
                raise JoinRefused(text)
            logger.info("%s returned %s: %s", url, answer.status, text)
            return answer.headers.get(REDIRECT_HEADER)
    except (aiohttp.ClientError, OSError, TimeoutError) as error:
        logger.info("%s did not respond: %s", url, error)
        return None


async def download_root_ca(remotes: Sequence[str], token: str, deadline: float) -> str:
    """The root certificate, PEM, from any of the managers ("address:port"), verified by the token's digest.

    Raises `InvalidArgument` for a malformed token, or when a manager serves another root, as an impostor would. Raises
    `Unavailable` when no manager answered within `deadline` seconds.
    """
    match = TOKEN.fullmatch(token)
    if match is None:
        raise InvalidArgument(INVALID_TOKEN)
    failure: Exception | None = None
    try:
        async with asyncio.timeout(deadline), aiohttp.ClientSession() as http:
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
    # The connection is not verified yet. The digest is what counts.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    timeout = aiohttp.ClientTimeout(total=ROOT_ATTEMPT_DEADLINE_S)
    async with http.get(f"https://{remote}/ca", ssl=context, timeout=timeout) as answer:
        answer.raise_for_status()
        received = bytearray()
        async for chunk in answer.content.iter_any():
            received += chunk
            if len(received) > _ROOT_SIZE_MAX:
                raise InvalidArgument(FOREIGN_ROOT)
        return received.decode()


def _check_root(ca_pem: str, digest: str) -> str:
    if not hmac.compare_digest(digest_of(ca_pem), digest):
        raise InvalidArgument(f"{FOREIGN_ROOT}. Expected: {int(digest, 36):064x}")
    return ca_pem
