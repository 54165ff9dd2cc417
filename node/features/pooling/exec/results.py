"""Passes a command's output and files from its seller to a caller of the API. It stores nothing."""

import codecs
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Literal

import trio

from econode.exec import transfer
from econode.exec.remote import BILLING_TIMEOUT_SECONDS
from econode.formats.commands import manifest, messages
from econode.formats.commands.manifest import Entry, Kind, count_bytes
from econode.formats.commands.messages import (
    LOG_HEAD,
    OFFSET_PAST_LOG_END,
    STDERR,
    STDOUT,
    Collect,
    Collected,
    Done,
    Fetched,
    Outcome,
    Poll,
    Progress,
)
from econode.schemas.jobs import JobCommand
from node.features.calls.calls.market import replace_unprintable
from node.features.pooling.exec.archives import write_archive
from node.features.pooling.exec.asked_seller import AskedSeller
from node.features.pooling.exec.buying import CommandPurchases
from node.features.pooling.exec.ordering import UPLOADS_FOLDER
from node.features.pooling.exec.schemas import (
    ChangedPath,
    CommandChanges,
    CommandOutput,
    OutputPiece,
)
from node.features.tasks.jobs.service import Jobs
from node.place import NodeContext
from node.problem import Problem, not_found

_WITHHELD_POLLS_MAX = 30
_POLL_SECONDS = 0.1
_KINDS: dict[Kind, Literal["file", "folder", "link", "deleted"]] = {
    Kind.FILE: "file",
    Kind.FOLDER: "folder",
    Kind.LINK: "link",
    Kind.DELETED: "deleted",
}


class CommandResults:
    """Methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._jobs = node.services[Jobs]
        self._purchases = node.services[CommandPurchases]
        # A slow seller must not use up the node's other threads.
        self._threads = trio.CapacityLimiter(8)

    def _find(self, prefix: str) -> tuple[AskedSeller, JobCommand]:
        job = self._jobs.get_own(prefix)
        if (command := job.record.command) is None:
            detail = "this job has not started a command at a seller, or has several inputs"
            raise Problem("not-found", detail, remedy="see GET /v1/jobs/ID", status=404)
        return AskedSeller(self._purchases, job, command.seller), command

    async def read_output(self, prefix: str, offset: int, waits: bool) -> CommandOutput:
        seller, command = self._find(prefix)
        progress = await _poll(seller, command, offset)
        if waits and not (progress.log or progress.outcome):
            progress = await _poll(seller, command, offset, progress.phase)
        outcome = progress.outcome
        pieces, size = decode_log(progress.log, is_last=outcome is not None)
        failure = ""
        if outcome is not None and outcome.exit_code is None:
            failure = await self._await_reason(prefix) or outcome.failure
        return CommandOutput(
            pieces,
            offset + size,
            replace_unprintable(progress.phase),
            ended=outcome is not None,
            exit_code=outcome.exit_code if outcome else None,
            failure=replace_unprintable(failure),
        )

    async def _await_reason(self, prefix: str) -> str:
        """Why this node has stopped a command. Its seller knows only of a cancellation."""
        with trio.move_on_after(BILLING_TIMEOUT_SECONDS):
            while (await self._jobs.show(prefix)).state == "running":
                await trio.sleep(_POLL_SECONDS)
        return (await self._jobs.show(prefix)).reason

    async def _download_manifest(self, seller: AskedSeller, recipe: bytes) -> list[Entry]:
        return await trio.to_thread.run_sync(
            transfer.download_manifest, seller, recipe, limiter=self._threads
        )

    async def _download_changes(
        self, seller: AskedSeller, command: JobCommand
    ) -> tuple[list[Entry], Outcome | None]:
        outcome = (await _poll(seller, command, OFFSET_PAST_LOG_END)).outcome
        recipe = outcome.changes if outcome else None
        if recipe is None:
            recipe = (await seller.request(Collect(bytes.fromhex(command.run)), Collected)).changes
        return await self._download_manifest(seller, recipe), outcome

    async def list_changes(self, prefix: str) -> CommandChanges:
        seller, command = self._find(prefix)
        entries, outcome = await self._download_changes(seller, command)
        leftovers = (outcome or Outcome()).leftovers
        saved = await self._download_manifest(seller, leftovers.files)
        outside = [*(entry.path for entry in saved), *leftovers.discarded, *leftovers.lost]
        return CommandChanges(
            tuple(map(_describe, entries)),
            ended=outcome is not None,
            outside=tuple(path.decode(errors="replace") for path in outside),
        )

    async def read_archive(self, prefix: str, path: str | None) -> AsyncIterator[bytes]:
        """The changed files as a tar archive: all, or those at or below `path`."""
        seller, command = self._find(prefix)
        entries, outcome = await self._download_changes(seller, command)
        files = [entry for entry in entries if entry.kind is Kind.FILE]
        if path is not None:
            top = path.encode().rstrip(b"/") + b"/"
            if not (files := [file for file in files if (file.path + b"/").startswith(top)]):
                raise not_found("changed file at", path, "see GET /v1/jobs/ID/changes")
        keys = manifest.split_keys(b"".join(file.recipe for file in files))
        pieces = write_archive(files, transfer.download(seller, None, keys))

        async def read_piece() -> bytes:
            return await trio.to_thread.run_sync(lambda: next(pieces, b""), limiter=self._threads)

        async def stream(piece: bytes) -> AsyncIterator[bytes]:
            while piece:
                yield piece
                piece = await read_piece()
            # The files of `econode exec` count as fetched only once they are in their project.
            if outcome and path is None and command.folder.startswith(UPLOADS_FOLDER):
                with suppress(Problem):  # the seller then deletes them later
                    await seller.request(Fetched(bytes.fromhex(command.run)), Done)

        return stream(await read_piece())  # most errors thus come before the response begins


async def _poll(
    seller: AskedSeller, command: JobCommand, offset: int, phase: str | None = None
) -> Progress:
    for _ in range(_WITHHELD_POLLS_MAX):
        progress = await seller.request(Poll(bytes.fromhex(command.run), offset, phase), Progress)
        if not progress.is_known:
            raise Problem("not-found", "the seller does not have this command", status=404)
        if not progress.is_withheld:
            return progress
        await trio.sleep(_POLL_SECONDS)
    raise seller.make_problem(progress.phase)


def decode_log(log: bytes, is_last: bool) -> tuple[tuple[OutputPiece, ...], int]:
    """The texts of a log's records, and the number of bytes that they cover.

    Records that end within a character wait for the next request, unless no other would be left.
    """
    make_decoder = codecs.getincrementaldecoder("utf-8")
    decoders = {STDOUT: make_decoder("replace"), STDERR: make_decoder("replace")}
    texts = []
    size = whole_size = whole_count = 0
    for stream, data in messages.split_log(log):
        texts.append((stream, decoders[stream].decode(data)))
        size += LOG_HEAD.size + len(data)
        if not any(decoder.getstate()[0] for decoder in decoders.values()):
            whole_size = size
            whole_count = len(texts)
    if is_last or not whole_count:
        texts += [(stream, decoder.decode(b"", True)) for stream, decoder in decoders.items()]
    else:
        del texts[whole_count:]
        size = whole_size
    pieces = (OutputPiece("stdout" if x == STDOUT else "stderr", text) for x, text in texts if text)
    return tuple(pieces), size


def _describe(entry: Entry) -> ChangedPath:
    target = entry.content.decode(errors="replace") if entry.kind is Kind.LINK else ""
    path = entry.path.decode(errors="replace")
    return ChangedPath(path, _KINDS[entry.kind], count_bytes(entry.recipe), target)
