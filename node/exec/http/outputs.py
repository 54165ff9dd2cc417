"""Passes a command's output and files from its seller to a caller of the API."""

from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Literal

import trio

from econode.exec import transfer
from econode.exec.formats import manifest, messages
from econode.exec.formats.manifest import EntryKind, ManifestEntry, count_bytes
from econode.exec.formats.messages import (
    OFFSET_PAST_LOG_END,
    STDOUT,
    Collect,
    Collected,
    Done,
    Fetched,
    Outcome,
    Poll,
    Progress,
)
from econode.exec.run.remote_command import BILLING_TIMEOUT_SECONDS, FORGOTTEN_REMEDY
from econode.schemas.jobs import JobCommand
from econode.text.utf8 import split_unfinished
from node.calls.market import replace_unprintable
from node.exec.buyer.asked_seller import AskedSeller
from node.exec.buyer.purchases import CommandPurchases
from node.exec.http.archives import write_archive
from node.exec.http.uploaded_commands import UPLOADS_FOLDER
from node.exec.schemas import (
    ChangedPath,
    CommandChanges,
    CommandOutput,
    OutputPiece,
)
from node.place import NodeContext
from node.problem import Problem, not_found
from node.tasks.jobs.service import Jobs

_WITHHELD_POLLS_MAX = 30
_POLL_SECONDS = 0.1
_PAGE_ENDS_KEPT = 10_000
Unfinished = dict[int, bytes]
"""The first bytes of a character that has not been read whole, by stream."""
_KINDS: dict[EntryKind, Literal["file", "folder", "link", "deleted"]] = {
    EntryKind.FILE: "file",
    EntryKind.FOLDER: "folder",
    EntryKind.LINK: "link",
    EntryKind.DELETED: "deleted",
}


class CommandResults:
    """Methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._jobs = node.services[Jobs]
        self._purchases = node.services[CommandPurchases]
        # A slow seller must not use up the node's other threads.
        self._threads = trio.CapacityLimiter(8)
        self._unfinished: dict[tuple[str, int], Unfinished] = {}
        """By the run and the offset at which a page has ended."""

    def find(self, prefix: str) -> tuple[AskedSeller, JobCommand]:
        job = self._jobs.get_own(prefix)
        if (command := job.record.command) is None:
            detail = "this job has not started a command at a seller, or has several inputs"
            raise Problem("not-found", detail, remedy="see GET /v1/jobs/ID", status=404)
        return AskedSeller(self._purchases, job, command.seller, for_client=True), command

    async def read_output(self, prefix: str, offset: int, waits: bool) -> CommandOutput:
        seller, command = self.find(prefix)
        progress = await poll_paid(seller, command, offset)
        if waits and not (progress.log or progress.outcome):
            progress = await poll_paid(seller, command, offset, progress.phase)
        outcome = progress.outcome
        unfinished = await self._find_unfinished(seller, command, offset)
        pieces, unfinished = decode_log(progress.log, unfinished, is_last=outcome is not None)
        next_offset = offset + len(progress.log)
        self._unfinished[command.run, next_offset] = unfinished
        while len(self._unfinished) > _PAGE_ENDS_KEPT:
            del self._unfinished[next(iter(self._unfinished))]
        failure = ""
        if outcome is not None and outcome.exit_code is None:
            failure = await self._await_reason(prefix) or outcome.failure
        return CommandOutput(
            pieces,
            next_offset,
            replace_unprintable(progress.phase),
            ended=outcome is not None,
            exit_code=outcome.exit_code if outcome else None,
            failure=replace_unprintable(failure),
            ended_programs=tuple(
                replace_unprintable(name.decode(errors="replace"))
                for name in (outcome.ended_programs if outcome else ())
            ),
        )

    async def _find_unfinished(
        self, seller: AskedSeller, command: JobCommand, offset: int
    ) -> Unfinished:
        """The beginnings of characters before an offset. After a restart, the log is read again."""
        if (known := self._unfinished.get((command.run, offset))) is not None:
            return known
        unfinished: Unfinished = {}
        position = 0
        while position < offset and (log := (await poll_paid(seller, command, position)).log):
            _, unfinished = decode_log(log[: offset - position], unfinished, is_last=False)
            position += len(log)
        return unfinished

    async def _await_reason(self, prefix: str) -> str:
        """Why this node has stopped a command. Its seller knows only of a cancellation."""
        with trio.move_on_after(BILLING_TIMEOUT_SECONDS):
            while (await self._jobs.show(prefix)).state == "running":
                await trio.sleep(_POLL_SECONDS)
        return (await self._jobs.show(prefix)).reason

    async def _download_manifest(self, seller: AskedSeller, recipe: bytes) -> list[ManifestEntry]:
        return await trio.to_thread.run_sync(
            transfer.download_manifest, seller, recipe, limiter=self._threads
        )

    async def _download_changes(
        self, seller: AskedSeller, command: JobCommand
    ) -> tuple[list[ManifestEntry], Outcome | None]:
        outcome = (await poll_paid(seller, command, OFFSET_PAST_LOG_END)).outcome
        recipe = outcome.changes if outcome else None
        if recipe is None:
            recipe = (await seller.request(Collect(bytes.fromhex(command.run)), Collected)).changes
        return await self._download_manifest(seller, recipe), outcome

    async def list_changes(self, prefix: str) -> CommandChanges:
        seller, command = self.find(prefix)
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
        seller, command = self.find(prefix)
        entries, outcome = await self._download_changes(seller, command)
        files = [entry for entry in entries if entry.kind is EntryKind.FILE]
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


async def poll_paid(
    seller: AskedSeller, command: JobCommand, offset: int, phase: str | None = None
) -> Progress:
    for _ in range(_WITHHELD_POLLS_MAX):
        progress = await seller.request(Poll(bytes.fromhex(command.run), offset, phase), Progress)
        if not progress.is_known:
            detail = "the seller does not have this command"
            raise Problem("not-found", detail, remedy=FORGOTTEN_REMEDY, status=404)
        if not progress.is_withheld:
            return progress
        await trio.sleep(_POLL_SECONDS)
    raise seller.make_problem(progress.phase)


def decode_log(
    log: bytes, unfinished: Unfinished, is_last: bool
) -> tuple[tuple[OutputPiece, ...], Unfinished]:
    """The texts of a log's records, and what must wait for the next ones."""
    unfinished = dict(unfinished)
    whole = []
    for stream, data in messages.split_log(log):
        data, unfinished[stream] = split_unfinished(unfinished.get(stream, b"") + data)
        whole.append((stream, data))
    if is_last:
        whole += unfinished.items()
        unfinished = {}
    pieces = (
        OutputPiece("stdout" if stream == STDOUT else "stderr", data.decode(errors="replace"))
        for stream, data in whole
        if data
    )
    return tuple(pieces), unfinished


def _describe(entry: ManifestEntry) -> ChangedPath:
    target = entry.content.decode(errors="replace") if entry.kind is EntryKind.LINK else ""
    path = entry.path.decode(errors="replace")
    return ChangedPath(path, _KINDS[entry.kind], count_bytes(entry.recipe), target)
