"""The values by which nodes behind routers meet: ports, replies to invitations, relay passes."""

import hashlib
import hmac
from base64 import urlsafe_b64decode, urlsafe_b64encode
from ipaddress import ip_address
from typing import Annotated

import msgspec

from identity import schema
from identity.errors import EconodeError, InvalidBytes, InvalidKey
from identity.keys import check_public_key
from identity.schema import Key

PORTS = range(20_000, 32_000)
"""The rendezvous ports. They lie below the ephemeral ports of Linux, macOS and Windows."""
PASS_BYTES = 32
REPLY_PREFIX = "reply1-"
REPLY_CHARS_MAX = 400
REPLY_HOSTS_MAX = 4
_CHECK_BYTES = 4


class InvalidReply(EconodeError):
    """The text is not a reply to an invitation of this network; the message says why."""


class JoinReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Tells an inviter where the newcomer is.

    The newcomer connects first with the key of the `invitation`, and then with its own, `node`.
    `hosts` are packed IP addresses, and `port` is the one that it listens on.
    """

    invitation: Key
    node: Key
    hosts: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1, max_length=REPLY_HOSTS_MAX)]
    port: Annotated[int, msgspec.Meta(ge=1, le=65_535)]

    def list_hosts(self) -> list[str]:
        return [str(ip_address(host)) for host in self.hosts]


def derive_port(network: bytes, own: bytes, peer: bytes) -> int:
    """The TCP port from which `own` connects to `peer`, and to which `peer` connects."""
    digest = hmac.digest(network, b"rendezvous" + own + peer, "sha256")
    return PORTS[int.from_bytes(digest[:4]) % len(PORTS)]


def make_relay_pass(network: bytes, sender: bytes, relay: bytes) -> bytes:
    return hmac.digest(network, b"relay-pass" + sender + relay, "sha256")


def format_reply(reply: JoinReply, network: bytes) -> str:
    return _encode_line(schema.encode(reply), network)


def parse_reply(text: str, network: bytes) -> JoinReply:
    """The reply in a line, which a mail program may have broken. Raises InvalidReply."""
    line = "".join(text.split()).strip("\"'`<>")
    if len(line) > REPLY_CHARS_MAX or not line.startswith(REPLY_PREFIX):
        raise InvalidReply(f"a reply is a short line that begins with {REPLY_PREFIX}")
    try:
        body = urlsafe_b64decode(line.removeprefix(REPLY_PREFIX) + "==")[:-_CHECK_BYTES]
    except ValueError:
        body = b""
    if _encode_line(body, network) != line:
        raise InvalidReply("the reply was changed or cut on its way, or is for another network")
    try:
        reply = schema.decode(body, JoinReply, size_max=REPLY_CHARS_MAX)
        check_public_key(reply.invitation)
        check_public_key(reply.node)
        reply.list_hosts()  # raises ValueError for a malformed address
    except (InvalidBytes, InvalidKey, ValueError) as error:
        raise InvalidReply(f"this release cannot read the reply: {error}") from None
    return reply


def _encode_line(body: bytes, network: bytes) -> str:
    checksum = hashlib.sha256(network + body).digest()[:_CHECK_BYTES]
    return REPLY_PREFIX + urlsafe_b64encode(body + checksum).decode().rstrip("=")
