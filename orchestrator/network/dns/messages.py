"""The DNS wire format: parses queries and encodes responses. Independent of sockets and the cluster.

Negative responses have no SOA record, so resolvers must not cache them (RFC 2308, section 5). A new name is therefore
found immediately.
"""

from struct import pack, unpack_from

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.opcode
import dns.rcode
import dns.rdataclass
import dns.rdatatype
import dns.rrset
from msgspec import Struct

from orchestrator.model.dns_records import TTL_S
from orchestrator.network.dns.dns_rules import LookupResult, Outcome, RecordType

MAX_QUERY_BYTES = 4096
"""A query with all known options has a few hundred bytes."""
MAX_DATAGRAM_BYTES = 1232
"""This size passes every network unfragmented (DNS flag day 2020). Longer responses are truncated, and clients use TCP.
"""
_MIN_DATAGRAM_BYTES = 512
"""The limit for clients that do not announce a larger one (RFC 1035, section 4.2.1)."""
MAX_TCP_BYTES = 65535
_HEADER_BYTES = 12
_ADDRESS_RECORD_BYTES = 16
"""The size of an A record whose name is a compression pointer to the question."""
_IS_RESPONSE = 0x8000
_RECORD_TYPES = {
    dns.rdatatype.A: RecordType.A,
    dns.rdatatype.ANY: RecordType.A,
    dns.rdatatype.PTR: RecordType.PTR,
}


class Malformed(Exception):
    """The message is not a valid query. `reply` is the error response to send, or None to send nothing."""

    def __init__(self, reason: str, reply: bytes | None = None) -> None:
        super().__init__(reason)
        self.reply = reply


class Query(Struct, frozen=True):
    """A parsed query with one question."""

    name: str
    """The queried name, without the trailing dot."""
    record_type: RecordType
    message: dns.message.Message
    data: bytes

    @property
    def max_datagram_bytes(self) -> int:
        """The maximum size of a UDP response."""
        offered = self.message.payload if self.message.edns >= 0 else 0
        return max(_MIN_DATAGRAM_BYTES, min(offered, MAX_DATAGRAM_BYTES))


def parse_query(data: bytes) -> Query:
    """Parse a query. Raises `Malformed` with the error response for the client."""
    if len(data) < _HEADER_BYTES:
        raise Malformed("shorter than a header")
    if unpack_from("!H", data, 2)[0] & _IS_RESPONSE:
        # Responding to responses could make two servers loop forever.
        raise Malformed("not a query")
    try:
        message = dns.message.from_wire(data, ignore_trailing=True)
    except (dns.exception.DNSException, ValueError) as error:
        raise Malformed(f"unreadable: {error}", _bare_error(data, dns.rcode.FORMERR)) from error
    error_code = _error_code_of(message)
    if error_code is not None:
        raise Malformed(dns.rcode.to_text(error_code), _bare_error(data, error_code))
    if message.edns > 0:
        raise Malformed("unknown EDNS version", _reply_to(message, dns.rcode.BADVERS).to_wire())
    queried = message.question[0]
    record_type = _RECORD_TYPES.get(queried.rdtype, RecordType.OTHER)
    return Query(queried.name.to_text(omit_final_dot=True), record_type, message, data)


def encode_response(query: Query, result: LookupResult, *, max_bytes: int) -> bytes:
    """Encode the response in at most `max_bytes`. Records that do not fit are omitted, and the TC flag is set.

    Not all clients then retry over TCP: older C libraries use the truncated response (musl before 1.2.4). So the
    response has as many addresses as fit. dnspython shuffles them, so each is first, or omitted, equally often.
    """
    if result.outcome is Outcome.NXDOMAIN:
        reply = _reply_to(query.message, dns.rcode.NXDOMAIN)
    else:
        reply = _reply_to(query.message, dns.rcode.NOERROR)
        queried = query.message.question[0].name
        if result.addresses:
            records = dns.rrset.from_text_list(queried, TTL_S, "IN", "A", list(result.addresses))
            fitting = (max_bytes - len(reply.to_wire())) // _ADDRESS_RECORD_BYTES
            if fitting < len(records):
                records = dns.rrset.from_rdata_list(queried, TTL_S, records.processing_order()[:fitting])
                reply.flags |= dns.flags.TC
            reply.answer.append(records)
        if result.ptr_records:
            ptr_records = [f"{name}." for name in result.ptr_records]
            reply.answer.append(dns.rrset.from_text_list(queried, TTL_S, "IN", "PTR", ptr_records))
    return reply.to_wire(max_size=max_bytes, prefer_truncation=True)


def encode_servfail(query: Query) -> bytes:
    """Encode SERVFAIL: no upstream resolver responded in time."""
    return _reply_to(query.message, dns.rcode.SERVFAIL).to_wire()


def is_response_to(query: Query, reply: bytes) -> bool:
    """Whether the message is a response with the query's id."""
    if len(reply) < _HEADER_BYTES or reply[:2] != query.data[:2]:
        return False
    return bool(unpack_from("!H", reply, 2)[0] & _IS_RESPONSE)


def is_failure(reply: bytes) -> bool:
    """Whether the response reports a server failure, so that another server is worth trying."""
    return reply[3] & 0x0F in (dns.rcode.SERVFAIL, dns.rcode.REFUSED, dns.rcode.NOTIMP)


def truncated(query: Query) -> bytes:
    """Encode an empty response with the TC flag, which makes the client retry over TCP."""
    reply = _reply_to(query.message, dns.rcode.NOERROR)
    reply.flags |= dns.flags.TC
    return reply.to_wire()


def _error_code_of(message: dns.message.Message) -> dns.rcode.Rcode | None:
    if message.opcode() != dns.opcode.QUERY:
        return dns.rcode.NOTIMP
    if len(message.question) != 1:
        return dns.rcode.FORMERR
    return None if message.question[0].rdclass == dns.rdataclass.IN else dns.rcode.REFUSED


def _reply_to(message: dns.message.Message, code: dns.rcode.Rcode) -> dns.message.Message:
    reply = dns.message.make_response(message, recursion_available=True, our_payload=MAX_DATAGRAM_BYTES)
    reply.flags |= dns.flags.AA
    reply.set_rcode(code)
    return reply


def _bare_error(data: bytes, code: int) -> bytes:
    """Encode a header-only error response, because the question may be the malformed part."""
    identifier, flags = unpack_from("!HH", data)
    copied_flags = flags & 0x7900
    return pack("!HHHHHH", identifier, _IS_RESPONSE | copied_flags | code, 0, 0, 0, 0)
