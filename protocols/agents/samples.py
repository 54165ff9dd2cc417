"""Encodes the digests of a seller's results for sample inputs, which it publishes in its own log.

Results of `exact` work are run again by checkers, and a seller whose result differs is fined. By
comparing samples, a new seller sees that its machine differs before any task is checked. The
digests are application data, which older programs keep and ignore, and they bind nobody.
"""

from collections.abc import Mapping
from typing import Annotated

import msgspec

from crdt.directory import DataAddress
from crdt.items import CAPABILITIES_MAX
from identity import schema
from identity.schema import Digest

SAMPLES = DataAddress("econode", "samples")
"""The namespace and the key of the list."""
LIST_BYTES_MAX = 16 * 1024


class SampleDigests(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """SHA-256 of an input, and of the result that the capability gave for it."""

    capability: Digest
    input: Digest
    output: Digest


class _SampleList(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    samples: Annotated[tuple[SampleDigests, ...], msgspec.Meta(max_length=CAPABILITIES_MAX)]


def encode_samples(samples: Mapping[bytes, SampleDigests]) -> bytes:
    chosen = [samples[id_] for id_ in sorted(samples)[:CAPABILITIES_MAX]]
    return schema.encode(_SampleList(tuple(chosen)))


def decode_samples(data: bytes) -> dict[bytes, SampleDigests]:
    """Decode a published list into samples by capability id. Raises InvalidBytes."""
    decoded = schema.decode(data, _SampleList, size_max=LIST_BYTES_MAX)
    return {sample.capability: sample for sample in decoded.samples}
