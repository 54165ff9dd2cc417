"""Uploads the inputs of "commands with files" (capabilities that take and return large files),
shows the transfer's progress, and recognises a returned file in a result.

Such a capability is a program that a seller runs on a file. The file is uploaded to the node
separately, and the task's input only names it, with the `--param` values (the "call").
"""

import json
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import open_client
from node.commands.progress import TransferMeter

if TYPE_CHECKING:
    from econode.formats.file_list import NamedFile
    from node.client.client import NodeClient

_POLL_S = 1.0

ParamOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME=VALUE", help="A parameter that the seller of a command with files declares."
    ),
]


def encode_params(
    home: Path | None, committee: str, capability: str, params: Sequence[str]
) -> bytes | None:
    """Encode the `--param` values that go with each input file. None unless the capability is a
    command with files."""
    from node.problem import Problem
    from node.tasks.files.routes import INPUTS

    if malformed := [param for param in params if "=" not in param]:
        raise typer.BadParameter(f"expected NAME=VALUE, got {malformed[0]!r}", param_hint="--param")
    try:
        with open_client(home, committee) as client:
            takes_files = client.call(INPUTS, capability=capability).takes_files
    except Problem:
        if params:
            raise
        return None  # the submission reports the error, after it has checked the inputs
    if params and not takes_files:
        raise typer.BadParameter(f"{capability} is not a command with files", param_hint="--param")
    values = dict(param.split("=", 1) for param in params)
    body = json.dumps(values, sort_keys=True).encode() if values else b""
    return body if takes_files else None


def read_file_size(file: Path) -> int:
    """The file's size; 0 if it is missing, which is reported later when it is read."""
    try:
        return file.stat().st_size
    except OSError:
        return 0


class Uploads:
    """Uploads the files of one submission to the node, and reports their combined progress through
    the callback `show`.
    """

    def __init__(
        self, client: NodeClient, files: Sequence[Path], sealed: bool, show: Callable[[str], None]
    ) -> None:
        self._client = client
        self._sealed = sealed
        self._meter = TransferMeter(show)
        self._pending_sizes = {file: read_file_size(file) for file in files}
        self.done = 0
        self._total_bytes = sum(self._pending_sizes.values())

    def put(self, path: Path, call: bytes) -> bytes:
        """Upload a file, and return the task input that refers to it. Raises Problem."""
        from econode.formats.file_list import encode_with_files

        def on_progress(verb: str, done: int, _: int) -> None:
            self._meter.tell(
                verb, self.done + min(done, self._pending_sizes.get(path, 0)), self._total_bytes
            )

        file = self._client.put_file(path, self._sealed, on_progress)
        self.done += self._pending_sizes.pop(path, 0)
        return encode_with_files([file], call)


@contextmanager
def show_sending(client: NodeClient, show: Callable[[str], None]) -> Iterator[None]:
    """During the block, report to `show` how many bytes of files the node has sent to its peers.

    No total is shown: peers also fetch from each other, so it is not known.
    """
    from node.problem import Problem
    from node.tasks.files.routes import LIST

    has_ended = threading.Event()
    meter = TransferMeter(show)

    def watch() -> None:
        baseline = last = None
        while not has_ended.wait(_POLL_S):
            with suppress(Problem):  # the main thread reports an unreachable node
                sent = client.call(LIST, limit=1).sent_bytes
                baseline = sent if baseline is None else min(baseline, sent)
                if sent == last:
                    show("")
                else:
                    meter.tell("sent", sent - baseline, 0)
                last = sent

    thread = threading.Thread(target=watch, daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join(_POLL_S)


def find_returned_file(result: bytes) -> NamedFile | None:
    """The returned file, if the result consists of exactly one file."""
    from econode.formats.file_calls import find_files
    from econode.formats.file_list import encode_with_files

    files = find_files(result)
    if len(files) == 1 and encode_with_files(files, b"") == result:
        return files[0]
    return None
