"""Plays a machine's peer log through failed writes and old snapshots of its disk."""

import random

from crdt.directory import Directory
from crdt.heads import Prover
from crdt.items import Data, encode_item
from crdt.own_log import OwnLog
from crdt.replica import EntryWithProof, MergeEffect, Replica
from identity.keys import PrivateKey

_NETWORK = bytes(32)


class _Process:
    def __init__(self, key: PrivateKey, disk: list[EntryWithProof]) -> None:
        self.replica = Replica(Prover(_NETWORK, {}))
        self.directory = Directory()
        self.log = OwnLog(_NETWORK, key, self.replica, self.directory, self._fold)
        self.receive(disk)

    def receive(self, entries: list[EntryWithProof]) -> None:
        for each in entries:
            self._fold(self.replica.merge(each))

    def _fold(self, change: MergeEffect) -> None:
        list(self.log.fold(change))


class LogPublisher:
    """One machine's log, its disk, and a partner that gets all that the machine has sent."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._key = PrivateKey(rng.randbytes(32))
        self._disk: list[EntryWithProof] = []
        self._sent: list[EntryWithProof] = []
        self._process = _Process(self._key, [])
        self._partner = _Process(PrivateKey(rng.randbytes(32)), [])
        self.is_heard()

    def fail_write(self) -> None:
        self._append()
        self._process = _Process(self._key, self._disk)

    def restore_snapshot(self) -> None:
        """The node starts from an old disk, and writes before it meets its partner."""
        del self._disk[self._rng.randrange(len(self._disk)) :]
        self._process = _Process(self._key, self._disk)
        if not self._process.log.has_ended:
            self._append()
            self._store_and_send()

    def is_heard(self) -> bool:
        """Meet the partner, publish a new value, and return whether the partner sees it."""
        log = self._process.log
        self._process.receive(self._sent)
        if log.has_ended and log.may_renew(0):
            log.renew(0, 0)
        if log.has_ended:
            return False
        value = self._append()
        self._store_and_send()
        self._disk = list(self._sent)
        seen = self._partner.directory.get_data(self._key.public, "sim", "models")
        return seen is not None and seen.value == value

    def _append(self) -> bytes:
        value = self._rng.randbytes(8)
        self._process.log.append([encode_item(Data("sim", "models", value))], 0)
        return value

    def _store_and_send(self) -> None:
        entries = list(self._process.log.unstored)
        self._disk += entries
        self._process.log.mark_stored(entries[-1].entry.header.position)
        self._sent += entries
        self._partner.receive(entries)
