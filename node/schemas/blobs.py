"""API schemas for uploading data, such as the inputs of tasks."""

from typing import Annotated

import msgspec

from econode.client.blobs import BATCH_INPUTS_MAX
from node.schemas.answer import Answer


class BlobStored(Answer, frozen=True):
    """The response to uploading data, such as a task's input: the size and the SHA-256 under which
    this node stores it."""

    digest: str
    size_bytes: int


class Blobs(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to upload several task inputs, encoded in base64 and at most 1 MiB in total."""

    blobs: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1, max_length=BATCH_INPUTS_MAX)]


class BlobsStored(Answer, frozen=True):
    """The response to uploading several task inputs: the hash and size of each, in the order of the
    request."""

    blobs: tuple[BlobStored, ...]
