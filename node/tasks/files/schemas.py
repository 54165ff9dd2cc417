"""The requests and responses of the local API about files."""

from typing import Annotated

import msgspec

from node.schemas.answer import Answer
from protocols.tasks.files.tree import FILE_BYTES_MAX

_Size = Annotated[int, msgspec.Meta(ge=0, le=FILE_BYTES_MAX)]
_Digest = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$", max_length=64)]


class StoredFile(Answer, frozen=True):
    """A file on this node: the Merkle root over its chunks, its size and how much of it is here.

    In a list, `expires_ms` says when it is deleted unless it is used; None while it is needed,
    or if files do not expire. After a `patient` fetch, `unreachable` says that no holder responds.
    """

    root: str
    size_bytes: int
    held_bytes: int
    whole: bool
    expires_ms: int | None = None
    unreachable: bool = False


class RemovedFile(Answer, frozen=True):
    """Whether the node held the file, and the bytes that its removal freed."""

    removed: bool
    freed_bytes: int


class StoredFiles(Answer, frozen=True):
    """The files on this node, the bytes that they take and may take, and the bytes of chunks that
    the node has received and sent since its start."""

    files: tuple[StoredFile, ...]
    used_bytes: int
    bytes_max: int
    received_bytes: int
    next: str | None = None
    sent_bytes: int = 0


class UploadRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """Announces the upload of a file. `mark` is the client's name for this version of the file."""

    size_bytes: _Size
    mark: _Digest


class UploadPlan(Answer, frozen=True):
    """The file that was uploaded under this mark; None if it must be uploaded, and has room."""

    file: StoredFile | None


class FetchRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """Names a file to fetch, and the task or the seller of a direct call that returned it, if
    any."""

    root: _Digest
    size_bytes: _Size
    task: Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{4,64}(\.\d{1,5})?$")] | None = None
    seller: Annotated[str, msgspec.Meta(max_length=64)] | None = None


class FileInputs(Answer, frozen=True):
    """Whether a capability is a command that takes its input as a file."""

    takes_files: bool
