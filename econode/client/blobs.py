"""Uploads many inputs to a node. Small inputs share one request, to save round trips."""

from base64 import b64encode
from collections.abc import Iterable, Iterator

from econode.client.caller import ApiCaller

BATCH_INPUTS_MAX, BATCH_BYTES_MAX = 64, 1 << 20
"""The most inputs, and the most bytes, that one `PUT /v1/blobs/several` accepts."""


async def put_all(caller: ApiCaller, inputs: Iterable[bytes], sealed: bool = False) -> list[str]:
    """Upload the inputs of tasks to the node, encrypted if `sealed`. Returns their digests in the
    same order."""
    params = {"sealed": "true"} if sealed else None
    digests = []
    for batch in _split_into_batches(inputs):
        if len(batch) == 1:
            stored = [await caller.ask_json("PUT", "/v1/blobs", params, content=batch[0])]
        else:
            body = {"blobs": [b64encode(data).decode() for data in batch]}
            stored = (await caller.ask_json("PUT", "/v1/blobs/several", params, body=body))["blobs"]
        digests += [blob["digest"] for blob in stored]
    return digests


def _split_into_batches(inputs: Iterable[bytes]) -> Iterator[list[bytes]]:
    batch: list[bytes] = []
    size = 0
    for data in inputs:
        if batch and (len(batch) == BATCH_INPUTS_MAX or size + len(data) > BATCH_BYTES_MAX):
            yield batch
            batch = []
            size = 0
        batch.append(data)
        size += len(data)
    if batch:
        yield batch
