"""Writes and reads mDNS packets: the query for Econode nodes, and a node's response.

The response's TXT record holds a signed statement (`protocols/network/presence.py`), cut into
strings.
"""

from collections.abc import Iterable, Iterator
from ipaddress import IPv4Address

from zeroconf import (
    DNSAddress,
    DNSIncoming,
    DNSOutgoing,
    DNSPointer,
    DNSQuestion,
    DNSService,
    DNSText,
)

SERVICE = "_econode._udp.local."
PACKET_BYTES_MAX = 1_500
KEEP_SECONDS = 180
"""The time to live of a response."""
_QUERY_FLAGS = 0
_RESPONSE_FLAGS = 0x8400  # an authoritative response
# DNS record types, and the class IN
_A = 1
_PTR = 12
_TXT = 16
_SRV = 33
_IN = 1
_STRING_BYTES = 200
# Indexes into "/ip4/IP/tcp/PORT".split("/")
_IP_PART = 2
_PORT_PART = 4


def write_question() -> bytes:
    packet = DNSOutgoing(_QUERY_FLAGS)
    packet.add_question(DNSQuestion(SERVICE, _PTR, _IN))
    return packet.packets()[0]


def write_answer(node: str, statement: bytes, addresses: Iterable[str] = ()) -> bytes:
    """A node's response packet. `node` is its unique name, of up to 63 letters and digits.

    `addresses`, each /ip4/IP/tcp/PORT, become the SRV and A records that DNS-SD browsers need.
    Nodes trust only the signed `statement`.
    """
    name = f"{node}.{SERVICE}"
    offsets = range(0, len(statement), _STRING_BYTES)
    strings = [b"%d=" % offset + statement[offset : offset + _STRING_BYTES] for offset in offsets]
    text = b"".join(bytes([len(string)]) + string for string in strings)
    packet = DNSOutgoing(_RESPONSE_FLAGS)
    packet.add_answer_at_time(DNSPointer(SERVICE, _PTR, _IN, KEEP_SECONDS, name), 0)
    packet.add_answer_at_time(DNSText(name, _TXT, _IN, KEEP_SECONDS, text), 0)
    host = f"{node}.local."
    split_addresses = [address.split("/") for address in addresses]
    for port in dict.fromkeys(int(parts[_PORT_PART]) for parts in split_addresses):
        packet.add_answer_at_time(DNSService(name, _SRV, _IN, KEEP_SECONDS, 0, 0, port, host), 0)
    for ip in dict.fromkeys(IPv4Address(parts[_IP_PART]).packed for parts in split_addresses):
        packet.add_answer_at_time(DNSAddress(host, _A, _IN, KEEP_SECONDS, ip), 0)
    return packet.packets()[0]


def is_question(packet: DNSIncoming) -> bool:
    """Whether the packet is a query for Econode nodes."""
    return packet.is_query() and any(question.name == SERVICE for question in packet.questions)


def list_statements(packet: DNSIncoming) -> Iterator[bytes]:
    """The statements in a response packet, not verified yet."""
    for record in packet.answers():
        if isinstance(record, DNSText) and record.name.endswith(f".{SERVICE}"):
            yield b"".join(string.partition(b"=")[2] for string in _split_txt_strings(record.text))


def _split_txt_strings(text: bytes) -> Iterator[bytes]:
    while text:
        end = 1 + text[0]
        yield text[1:end]
        text = text[end:]
