"""Stores the address book across restarts, and reloads the contacts that came from invitations when
their file changes."""

from collections.abc import Iterable
from typing import Annotated

import msgspec
import trio

from identity.errors import InvalidBytes
from node.home import contacts
from node.machine.beat import await_beat
from node.machine.json_files import read_json, write_json
from node.network.links.address_book import RECORDS_MAX
from node.place import NodeContext
from node.problem import Problem

FILE = "addresses.json"
FILE_BYTES_MAX = 2 * 1024 * 1024
POLL_SECONDS = 2.0
_EFFECT_OF_DELETING = "peers send their addresses again"


class _File(msgspec.Struct, frozen=True):
    records: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=RECORDS_MAX)]


class PeerFiles:
    """Reads and writes addresses.json, and reads contacts.json whenever it has changed."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._path = node.home.path / FILE
        self._saved_version = 0
        """The version of the address book that the file holds."""
        self._saving = trio.Lock()
        self._contacts_stamp: tuple[int, int] | None = None
        """The inode and modification time of contacts.json when it was last read."""
        self._warnings: dict[str, str] = {}
        """For each file name, the warning that says why the file cannot be read or written."""

    async def load(self) -> None:
        self._reload_contacts_if_changed()
        try:
            stored = read_json(self._path, _File, FILE_BYTES_MAX, _EFFECT_OF_DELETING)
            for data in stored.records if stored else ():
                self._node.note_account(self._node.addresses.add_record(data))
        except (Problem, InvalidBytes) as error:
            self._warnings[FILE] = f"{FILE} is damaged, and will be written again: {error}"
        self._node.addresses.confirm_accounts()

    async def run(self) -> None:
        while True:
            await await_beat(POLL_SECONDS)
            if self._reload_contacts_if_changed():
                self._node.update_peers()
            await self._save()

    async def leave(self) -> None:
        await self._save()

    def list_warnings(self) -> Iterable[str]:
        return self._warnings.values()

    async def _save(self) -> None:
        book = self._node.addresses
        async with self._saving:
            if (version := book.version) == self._saved_version:
                return
            content = _File(tuple(entry.data for _, _, entry in book.list_confirmed()))
            try:
                await trio.to_thread.run_sync(write_json, self._path, content)
            except Problem as problem:
                self._warnings[FILE] = f"{problem.detail}; {problem.remedy}"
            else:
                self._saved_version = version
                self._warnings.pop(FILE, None)

    def _reload_contacts_if_changed(self) -> bool:
        """Read contacts.json if it has changed. Returns whether new contacts were loaded."""
        home = self._node.home.path
        try:
            status = (home / contacts.FILE).stat()
            stamp = status.st_ino, status.st_mtime_ns
        except OSError:  # if the file is there, reading it names the cause
            stamp = 0, 0
        if stamp == self._contacts_stamp:
            return False
        self._contacts_stamp = stamp
        try:
            self._node.set_contacts(contacts.read_contacts(home))
        except Problem as problem:
            self._warnings[contacts.FILE] = f"{problem.detail}; {problem.remedy}"
            return False
        self._warnings.pop(contacts.FILE, None)
        return True
