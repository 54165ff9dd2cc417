"""Encodes a seller's listing: the capabilities that it sells directly, published in its own log.

A listing tells buyers whom to ask for a quote. It needs no committee, and binds nobody.
"""

from typing import Annotated

import msgspec

from crdt.directory import DataAddress
from crdt.facts import OfferedCapability
from crdt.facts.resources import Resources
from crdt.items import CAPABILITIES_MAX, VALUE_BYTES_MAX
from identity import schema

LISTING = DataAddress("econode", "listing")
"""The namespace and the key of the listing."""


class SellerListing(msgspec.Struct, frozen=True):
    """A seller's capabilities and machine. A capability with a `second_price` is sold by time."""

    capabilities: Annotated[
        tuple[OfferedCapability, ...], msgspec.Meta(max_length=CAPABILITIES_MAX)
    ]
    resources: Resources


def decode_seller_listing(data: bytes) -> SellerListing:
    """Decode a published listing. Raises InvalidBytes."""
    return schema.decode(data, SellerListing, size_max=VALUE_BYTES_MAX)
