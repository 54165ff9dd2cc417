"""Publishes and finds the specifications of capabilities: the texts that say what a type of task
does.

Sellers publish the texts in their own logs. A capability's id is a hash that covers its text, so a
reader can verify the text and needs to trust no seller.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache

import msgspec

from crdt.directory import DataAddress, Directory
from crdt.facts import OfferedCapability
from crdt.items import VALUE_BYTES_MAX
from node.home.capability import CapabilitySpec, compute_id

SPECIFICATIONS = DataAddress("econode", "specifications")
"""The namespace and key under which a seller publishes its texts. The value is a JSON object that
maps each capability's id, in hex, to its text.
"""
DECODED_MAX = 256


def encode_specifications(specs: Iterable[CapabilitySpec]) -> bytes | None:
    """Encode as many specifications as fit into one published value, shortest first.

    Returns None if there is no text to publish.
    """
    texts: dict[str, str] = {}
    for spec in sorted(specs, key=lambda spec: (len(spec.specification), spec.id)):
        extended = {**texts, spec.id.hex(): spec.specification}
        if spec.specification and len(msgspec.json.encode(extended)) <= VALUE_BYTES_MAX:
            texts = extended
    return msgspec.json.encode(texts) if texts else None


def find_specification(
    directory: Directory, offered: OfferedCapability, agents: Iterable[bytes]
) -> str:
    """The capability's text, if one of the sellers `agents` has published one that matches its id;
    else empty.
    """
    form = offered.answers or None
    for agent in agents:
        published = directory.get_data(agent, *SPECIFICATIONS)
        text = decode_specifications(published.value).get(offered.id.hex()) if published else None
        hashed_fields = (offered.name, offered.version, text or "", offered.verification, form)
        if compute_id(*hashed_fields, offered.tolerance) == offered.id:
            return text or ""
    return ""


@lru_cache(DECODED_MAX)
def decode_specifications(value: bytes) -> Mapping[str, str]:
    """Decode a published value into texts by capability id; empty if it is malformed."""
    try:
        return msgspec.json.decode(value, type=dict[str, str])
    except msgspec.DecodeError, UnicodeError:
        return {}
