"""An invitation: one line of text that lets a new machine join a network, with peers to contact and
its first credits.

The line is `econode1-` followed by the base64url text of a CBOR map and its checksum. The checksum
detects damage in transit; it does not prove who wrote the line.
"""

import hashlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import Annotated

import msgspec

from identity import schema
from identity.errors import EconodeError, InvalidBytes
from identity.schema import U63_MAX, Digest, Key
from protocols.membership.machines.messages import MachineTicket

PREFIX = "econode1-"
LINE_CHARS_MAX = 4_000
CONTACTS_MAX = 8
CHECK_BYTES = 4


class InvalidInvitation(EconodeError):
    """The line is not an invitation, or is damaged; the message says what is wrong with it."""


class Contact(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A node of the network, and its address when the invitation was made."""

    peer: Key
    address: Annotated[str, msgspec.Meta(min_length=1, max_length=256)]


class Invitation(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The content of an invitation line.

    `network` is the network id: the digest of its encoded genesis. `seed` is the key seed of an
    account with `credits`, which the holder of the line may take until `expires_ms`. With `light`
    the newcomer becomes a light node, which does not hold the log. With `mine` the line is for
    several machines of the inviter's owner, and each takes only `credits` from the account.
    """

    network: Digest
    name: Annotated[str, msgspec.Meta(max_length=64)]
    contacts: Annotated[tuple[Contact, ...], msgspec.Meta(min_length=1, max_length=CONTACTS_MAX)]
    seed: Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]
    credits: Annotated[int, msgspec.Meta(ge=1, le=U63_MAX)]
    expires_ms: Annotated[int, msgspec.Meta(ge=0, le=U63_MAX)]
    light: bool = False
    mine: MachineTicket | None = None


def write_line(invitation: Invitation) -> str:
    return _encode_line(schema.encode(invitation))


def read_line(text: str) -> Invitation:
    """The invitation in a line, which may have been broken by a mail program. Raises
    InvalidInvitation."""
    line = "".join(text.split()).strip("\"'`<>").rstrip("=")
    if len(line) > LINE_CHARS_MAX or not line.startswith(PREFIX):
        raise InvalidInvitation(f"an invitation begins with {PREFIX}")
    encoded = line.removeprefix(PREFIX)
    try:
        data = urlsafe_b64decode(encoded + "=" * (-len(encoded) % 4))
    except ValueError:
        data = b""
    body = data[:-CHECK_BYTES]
    if _encode_line(body) != line:
        raise InvalidInvitation("the invitation was changed or cut on its way")
    try:
        return schema.decode(body, Invitation, size_max=LINE_CHARS_MAX)
    except InvalidBytes as error:
        raise InvalidInvitation(
            f"a later version wrote this invitation, or nobody: {error}"
        ) from None


def _encode_line(body: bytes) -> str:
    checksum = hashlib.sha256(body).digest()[:CHECK_BYTES]
    return PREFIX + urlsafe_b64encode(body + checksum).decode().rstrip("=")
