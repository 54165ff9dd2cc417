"""The client of files: uploads and downloads the large data that tasks' inputs and results name.

A task's input or result holds only a file's name, size and hash. Nodes transfer the content
separately. A capability is a kind of task; some are commands that read their input from a file.
"""

import hashlib
import json
import os
import socket
import stat
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import aclosing
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any

from econode.client.caller import ApiCaller
from econode.client.namespace import Namespace
from econode.client.transport import UploadBody
from econode.errors import Refused
from econode.formats.file_list import NamedFile, check_name, encode_with_files
from econode.machine.syncing import open_atomic

_PIECE_BYTES = 1 << 20
_CONTENT_PATH = "/v1/files/content"
_SETTLED_NS = 2_000_000_000
"""An upload is remembered, so that an unchanged file is not sent again, only if the file is at
least this old. A newer file could change again without getting a new timestamp."""
ProgressCallback = Callable[[str, int, int], None]
"""A callback for a transfer's progress: its step, the bytes done, and the total bytes."""


class AsyncFiles:
    """Async client of the files that tasks read and return, as `node.files`."""

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller

    async def put(self, path: str | PathLike[str], *, sealed: bool = False) -> NamedFile:
        """Copy a file to the node, so that tasks can name it. An unchanged file is not sent again.

        Args:
            path: The file, of up to 64 GiB.
            sealed: Whether to encrypt it; only sealed tasks can then name it. Default: False.

        Returns:
            The file's root, size and name.

        Raises:
            OSError: The file cannot be read, or changed meanwhile.
        """
        return await upload(self._caller, path, sealed)

    async def put_bytes(self, data: bytes, name: str, *, sealed: bool = False) -> NamedFile:
        """Store bytes on the node as a file, so that tasks can name it.

        Args:
            data: The file's content.
            name: The file's name, without a folder.
            sealed: Whether to encrypt it; only sealed tasks can then name it. Default: False.

        Returns:
            The file's root, size and name.
        """
        params = {"sealed": sealed or None}
        check_name(name)
        return _name(await self._caller.ask_json("PUT", _CONTENT_PATH, params, content=data), name)

    async def get(
        self, file: NamedFile, path: str | PathLike[str], *, task: str | None = None
    ) -> Path:
        """Fetch a file, verified by its root and decrypted, and write it whole or not at all.

        Args:
            file: The file, such as one of `result.files`.
            path: Where to write it. A file that is there is replaced.
            task: The id of the task that returned it, whose agents are asked first. Default: only
                members are asked.

        Returns:
            The path.
        """
        target = Path(path)
        with open_atomic(target, mode=0o666, syncs=False, is_shared=True) as opened:
            await download(self._caller, file, task, opened.write)
        return target

    async def remove(self, file: NamedFile) -> bool:
        """Delete the node's copy of a file. This needs the owner's token.

        Args:
            file: The file, as `put` returned it.

        Returns:
            Whether the node held the file.

        Raises:
            Refused: An open task or a transfer needs the file.
        """
        params = {"root": file.root.hex(), "size_bytes": file.size}
        return bool((await self._caller.ask_json("DELETE", _CONTENT_PATH, params))["removed"])


files = Namespace(AsyncFiles)


async def upload(
    caller: ApiCaller, path: str | PathLike[str], sealed: bool, tell: ProgressCallback | None = None
) -> NamedFile:
    """Copy a file to the node, unless the node has this version of it. `tell` gets the progress.
    Raises OSError."""
    name = check_name(Path(path).name)
    file_stat = os.stat(path)
    if not stat.S_ISREG(file_stat.st_mode):
        raise OSError(f"expected a regular file, got {os.fspath(path)}")
    params: dict[str, Any] = {"sealed": sealed or None}
    if file_stat.st_size > _PIECE_BYTES:
        version = (socket.gethostname(), sealed, *_get_version(file_stat))
        version_digest = hashlib.sha256(repr(version).encode()).hexdigest()
        body = {"size_bytes": file_stat.st_size, "mark": version_digest}
        plan = await caller.ask_json("POST", "/v1/files/uploads", params, body=body)
        if plan["file"] is not None:
            return _name(plan["file"], name)
        age_ns = time.time_ns() - file_stat.st_ctime_ns
        params["mark"] = version_digest if age_ns > _SETTLED_NS else None
    content = UploadBody(partial(_read_pieces, Path(path), file_stat, tell), file_stat.st_size)
    answer = await caller.send("PUT", _CONTENT_PATH, params, content=content)
    return _name(json.loads(answer.content), name)


async def try_fetch(
    caller: ApiCaller,
    file: NamedFile,
    task: str | None,
    tell: ProgressCallback | None = None,
    seller: str = "",
) -> bool:
    """Ask the node to fetch a file that was returned by `task`, or by a direct call to `seller`.
    Waits some seconds, and returns whether the node now has the whole file."""
    body = {"root": file.root.hex(), "size_bytes": file.size, "task": task}
    if seller:
        body["seller"] = seller
    params = None if tell is None else {"brief": True}
    response = await caller.ask_json("POST", "/v1/files/fetches", params, body=body)
    if tell is not None:
        tell("fetching", response["held_bytes"], file.size)
    return bool(response["whole"])


async def download(
    caller: ApiCaller,
    file: NamedFile,
    task: str | None,
    write: Callable[[bytes], object],
    tell: ProgressCallback | None = None,
) -> None:
    """Have the node fetch a file, and pass its content to `write` in pieces."""
    while not await try_fetch(caller, file, task, tell):
        continue
    params = {"root": file.root.hex(), "size_bytes": file.size}
    saved_bytes = 0
    async with aclosing(caller.download(_CONTENT_PATH, params)) as pieces:
        async for piece in pieces:
            write(piece)
            if tell is not None:
                saved_bytes += len(piece)
                tell("saving", saved_bytes, file.size)


async def takes_files(caller: ApiCaller, capability: str) -> bool:
    """Return whether the capability is a command that takes its input as a file."""
    try:
        response = await caller.ask_json("GET", "/v1/files/inputs", {"capability": capability})
    except Refused:  # an unknown capability; submitting will report that
        return False
    return bool(response["takes_files"])


class InputUploader:
    """Uploads inputs as files, if the capability is a command that takes its input as a file."""

    def __init__(
        self, caller: ApiCaller, capability: str, params: Mapping[str, object] | None, sealed: bool
    ) -> None:
        self._caller = caller
        self._capability = capability
        self._sealed = sealed
        texts = {name: str(value) for name, value in (params or {}).items()}
        self._encoded_params = json.dumps(texts, sort_keys=True).encode() if texts else b""
        self._takes_files: bool | None = None
        self.uploaded_bytes = 0
        """The size of all files that were copied to the node."""

    async def convert(self, given: Any, read: Callable[[Any], bytes]) -> bytes:
        """Return the task's input for `given`: a reference to its uploaded file, or else the bytes
        that `read` returns.
        """
        if not self._encoded_params and (type(given) is bytes or not isinstance(given, PathLike)):
            return read(given)
        if self._takes_files is None:
            self._takes_files = await takes_files(self._caller, self._capability)
        client = AsyncFiles(self._caller)
        if not self._takes_files:
            if not self._encoded_params:
                return read(given)
            detail = f"nobody offers {self._capability} as a command with files and parameters"
            raise Refused(400, "no-parameters", detail, "", "check the name, or give no parameters")
        if isinstance(given, PathLike):
            file = await client.put(given, sealed=self._sealed)
        else:
            file = await client.put_bytes(read(given), "input", sealed=self._sealed)
        self.uploaded_bytes += file.size
        return encode_with_files([file], self._encoded_params)


def _name(stored: Any, name: str) -> NamedFile:
    return NamedFile(bytes.fromhex(stored["root"]), stored["size_bytes"], name)


def _get_version(file_stat: os.stat_result) -> tuple[int, ...]:
    return (
        file_stat.st_dev,
        file_stat.st_ino,
        file_stat.st_size,
        file_stat.st_mtime_ns,
        file_stat.st_ctime_ns,
    )


def _read_pieces(
    path: Path, file_stat: os.stat_result, on_progress: ProgressCallback | None
) -> Iterator[bytes]:
    with path.open("rb") as file:
        for _ in range(0, file_stat.st_size, _PIECE_BYTES):
            piece = file.read(_PIECE_BYTES)
            if _get_version(os.fstat(file.fileno())) != _get_version(file_stat):
                raise OSError(f"{path} changed while it was being read")
            yield piece
            if on_progress is not None:
                on_progress("copying", file.tell(), file_stat.st_size)
