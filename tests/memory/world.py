"""Members of one space with real files, whose messages a test delivers, delays and loses."""

import hashlib
import random
import sqlite3
from collections import deque
from contextlib import closing

from msgspec.structs import replace

from identity import schema
from identity.keys import PrivateKey
from node.extras.documents.changes import read_changes
from node.memory import finder, listing, logs, writer
from node.memory.exchange import ANNOUNCE_SECONDS, RETRY_SECONDS, NoteExchange
from node.memory.schemas import NoteChoice
from node.memory.tables import NoteTables
from protocols.memory import roster as rosters
from protocols.memory.documents import SharedDocument
from protocols.memory.messages import decode_space_message
from protocols.memory.notes import DocumentChange, Note

SPACE = bytes(range(32))
KEYS = [PrivateKey(bytes([n + 1]) * 32) for n in range(5)]
TICK_S = 0.5


class Holder:
    """One account's file, and the process that has it open."""

    def __init__(self, world, key, path):
        self.world, self.key, self.path, self.me = world, key, path, key.public
        self.bytes_max = 1 << 30
        self._open()
        self.tables.add_space(SPACE, "lab", KEYS[0].public, "lab")

    def _open(self):
        self.tables = NoteTables(self.path, self.key, self.bytes_max)
        self.tables.db.execute("PRAGMA synchronous = OFF")
        self.exchange = NoteExchange(self.tables, lambda _: None)

    @property
    def space(self):
        space = self.tables.spaces[SPACE]
        space.recorded = self.world.recorded
        return space

    def back_up(self):
        with closing(sqlite3.connect(self.path.with_suffix(".backup"))) as copy:
            self.tables.db.backup(copy)

    def restart(self, *, from_backup=False):
        self.tables.db.close()
        if from_backup:
            self.path.with_suffix(".backup").replace(self.path)
        self._open()

    def write(self, *bodies):
        drafts = list(map(writer.ValidatedNote, bodies))
        return [x.hex() for x in writer.add(self.tables, self.space, drafts, self.world.ms).ids]

    def remember(self, text, **fields):
        return self.write(Note(self.world.draw.randbytes(16), self.world.ms, text, **fields))[0]

    def edit(self, operation):
        self.write(DocumentChange(self.world.draw.randbytes(16), "plan", schema.encode(operation)))

    def forget(self, *ids):
        done = writer.forget(self.tables, self.space, NoteChoice(ids), self.world.ms)
        return [x.hex() for x in done.ids]

    def sign(self, *items):
        """An entry with whatever a dishonest program would put into it."""
        with self.tables.change():
            log = logs.open_own_log(self.tables, self.space, self.world.ms)
            return logs.write_items(self.tables, self.space, log, items)

    def list_notes(self):
        wanted = finder.Filter(now_ms=self.world.ms)
        return listing.list_notes(self.tables, self.space, wanted, "", 10_000).notes

    def list_texts(self):
        return sorted(note.text for note in self.list_notes())

    def search(self, words, limit=200):
        wanted = finder.Filter(now_ms=self.world.ms)
        return finder.search(self.tables, self.space, words, limit, wanted, {}).notes

    def list_held(self):
        return {x.hex() for x in self.tables.column("SELECT id FROM notes WHERE is_held")}

    def read_document(self):
        read = read_changes(self.tables, self.space, "plan", None, set())
        return SharedDocument(each.decode() for each in read.changes)


class World:
    """The first holder keeps the space, and the next have `roles`. Only those on one side meet."""

    def __init__(self, folder, roles, seed=0, **settings):
        self.draw, self.now, self.recorded = random.Random(seed), 0.0, None
        self.holders = [
            Holder(self, key, folder / f"{n}.sqlite3")
            for n, key in enumerate(KEYS[: len(roles) + 1])
        ]
        self.sides = {each.me: 0 for each in self.holders}
        self.flying = deque()
        keeper = rosters.RosterMember(KEYS[0].public, "editor")
        roster = rosters.Roster(SPACE, bytes(16), False, 1_000, 1 << 20, 0, (keeper,))
        for holder, role in zip(self.holders[1:], roles, strict=True):
            roster = rosters.set_role(roster, holder.me, role, ()) if role else roster
        self.record(replace(roster, **settings))
        self.settle()

    @property
    def ms(self):
        return 1_767_225_600_000 + int(self.now * 1_000)

    def close(self):
        for each in self.holders:
            each.tables.db.close()

    def record(self, roster):
        self.roster, data, keeper = roster, schema.encode(roster), self.holders[0]
        writer.propose_roster(keeper.tables, keeper.space, data)
        self.recorded = hashlib.sha256(data).digest()
        self.tick()

    def set_role(self, holder, role):
        keeper = self.holders[0]
        held = logs.list_log_lengths(keeper.tables, keeper.space, holder.me)
        self.record(rosters.set_role(self.roster, holder.me, role, held))

    def part(self, *sides):
        self.sides = dict(zip(self.sides, sides, strict=True))

    def heal(self):
        self.sides = dict.fromkeys(self.sides, 0)
        self.settle()

    def list_near(self, holder):
        side = self.sides[holder.me]
        return {key for key, other in self.sides.items() if other == side and key != holder.me}

    def tick(self):
        self.now += TICK_S
        for each in self.holders:
            assert each.space
            self.post(each, each.exchange.tick(self.now, self.list_near(each)))

    def post(self, sender, outgoing):
        self.flying += ((sender.me, to, schema.encode(message)) for to, message in outgoing)

    def deliver(self, count=100_000, loss=0.0):
        for _ in range(count):
            if not self.flying:
                return
            sender, to, frame = self.flying.popleft()
            if self.sides[sender] == self.sides[to] and self.draw.random() >= loss:
                (holder,) = (each for each in self.holders if each.me == to)
                assert holder.space
                message, near = decode_space_message(frame), self.list_near(holder)
                self.post(holder, holder.exchange.handle(sender, message, self.now, near))
        assert count < 100_000, "the members never fall silent"

    def run(self, seconds):
        for _ in range(round(seconds / TICK_S)):
            self.tick()
            self.deliver()

    def settle(self):
        """Long enough for every timeout to pass."""
        self.run(RETRY_SECONDS + 3 * ANNOUNCE_SECONDS)
