"""Decodes a seller's response to a direct pack, which is a batch of an Executor's calls."""

from contextlib import suppress
from typing import cast

from econode import values
from econode.formats.direct_packs import PackFailure
from econode.formats.file_list import view_with_files
from econode.formats.pack_format import LEFT_OUT, OUTPUT, InvalidPack, decode_results
from econode.functions.calls import SellerResult
from econode.functions.results.notes import replace_unprintable
from econode.functions.scheduling.events import PackFailed, PackFault
from econode.runtime.function_call import SUSPENDED

_FAULTS = {
    PackFailure.CALL: PackFault.ITEM,
    PackFailure.SELLER: PackFault.UNFIT,
    PackFailure.ALLOWANCE: PackFault.OVERRUN,
}
_SUSPENSION_BYTES_MAX = 16 << 10
_LARGE_BYTES = 8 << 20
"""A smaller result is copied out of its pack, since a view keeps the whole pack in memory."""

CallResponse = SellerResult | PackFailed | None
"""A seller's response for one call: its output, its failure, or None if the call was not run."""


def decode_responses(output: memoryview, count: int, seller: str = "") -> list[CallResponse]:
    """Decode a seller's response to a pack of `count` calls. Raises InvalidPack."""
    # Slices of a memoryview copy nothing, so a large result is copied only when it is decoded.
    results = decode_results(cast(bytes, output), count)
    return [_decode_response(status, payload, seller) for status, payload in results]


def find_awaited_file(response: CallResponse) -> str:
    """The file for which a seller has suspended a call; empty if it has not."""
    if not isinstance(response, SellerResult) or len(response.body) > _SUSPENSION_BYTES_MAX:
        return ""
    if SUSPENDED.encode() in bytes(response.body):
        with suppress(values.InvalidValue, ImportError):
            match values.decode(response.body):
                case (str(kind), [str(name)]) if kind == SUSPENDED:
                    return name
    return ""


def _decode_response(status: int, payload: bytes, seller: str) -> CallResponse:
    try:
        if status == OUTPUT:
            files, body = view_with_files(payload)
            is_large = len(body) >= _LARGE_BYTES
            return SellerResult(files, body if is_large else bytes(body), executor=seller)
        if status == LEFT_OUT:
            return None
        reason = replace_unprintable(str(payload[1:1_000], "utf-8", "replace"))
        return PackFailed(_FAULTS[PackFailure(bytes(payload[:1]))], reason)
    except ValueError as error:  # a malformed list of files, or an unknown kind of failure
        raise InvalidPack(replace_unprintable(str(error))) from None
