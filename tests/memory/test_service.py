"""The service of spaces, with a real file but without a network or a committee."""

import hashlib
import secrets
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio
from msgspec.structs import replace

from identity import cbor, schema
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.extras.documents import service as documents
from node.extras.documents.schemas import CounterEdit, DocumentEdit, MapEdit
from node.memory import episodes, fold, service, terms, writer
from node.memory.commands.spaces import _render
from node.memory.keeper import SpaceKeeper
from node.memory.schemas import NoteChoice
from node.memory.tables import NoteTables
from node.problem import Problem
from node.services.once import ASKED, RequestTracker
from protocols.memory import messages as m
from protocols.memory import roster as rosters
from protocols.memory.notes import Note
from tests.memory.world import KEYS, SPACE

ME, EVE = KEYS[0].public, KEYS[1].public


class Rig:
    """A node's `MemoryService`. `cells` stands for the committee's."""

    def __init__(self, folder):
        self.node, self.cells = Mock(key=KEYS[0], network=bytes(32)), {}
        self.node.genesis.compute_origin.return_value = self.node.network
        self.node.home.path, self.node.config.storage.memory_bytes_max = folder, 1 << 30
        self.node.main.chain.state.books.cells.get = lambda _, name, __: self.cells.get(name)
        self.streams = self.node.transport.open_side.return_value
        self.streams.count_waiting_bytes.return_value = 0

    async def start(self):
        self.memory = service.MemoryService(self.node)
        self.take = self.node.transport.open_side.call_args.args[2]
        await self.memory.load()

    def stop(self):
        self.memory.store.tables.db.close()

    async def keep(self, name, id_, accounts):
        """Create a space with these editors, or give it such a roster; return its cell."""
        run = self.memory.store.run
        space = self.memory.store.tables.spaces.get(id_)
        space = space or await run(NoteTables.add_space, id_, name, ME, name)
        members = tuple(rosters.RosterMember(key, "editor") for key in sorted(accounts))
        data = schema.encode(rosters.Roster(id_, bytes(16), False, 9, 1 << 20, 0, members))
        await run(writer.propose_roster, space, data)
        revision = 1 + max((cell.revision for cell in self.cells.values()), default=0)
        cell = SimpleNamespace(value=hashlib.sha256(data).digest(), revision=revision)
        self.cells[f"names/space/{name}"] = cell
        await self.memory.tick()
        return cell


@pytest.fixture
async def rig(tmp_path, monkeypatch):
    monkeypatch.setattr(service, "Sources", Mock())
    made = Rig(tmp_path)
    await made.start()
    yield made
    made.stop()


async def test_a_strangers_message_costs_the_event_loop_little(rig):
    await rig.keep("lab", SPACE, [ME])
    await rig.keep("large", bytes(32), [ME, *(n.to_bytes(32) for n in range(200))])
    rig.streams.can_reach.reset_mock()
    await rig.take(EVE, schema.encode(m.SpaceWantEntries(SPACE, b"")))
    assert rig.streams.can_reach.call_count <= 2
    padded = {"type": "space-want-entries", "space": SPACE, "heads": b"", "more": [[]] * 100_000}
    with pytest.raises(InvalidBytes, match="items"):
        await rig.take(EVE, cbor.encode(padded))


async def test_a_ledger_that_is_behind_the_file_brings_no_former_roster_back(rig):
    former = await rig.keep("lab", SPACE, [ME, EVE])
    latest = await rig.keep("lab", SPACE, [ME])
    rig.stop()
    rig.cells["names/space/lab"] = former
    await rig.start()
    await rig.memory.tick()
    rig.streams.send.reset_mock()
    await rig.take(EVE, schema.encode(m.SpaceWantEntries(SPACE, b"")))
    assert (rig.streams.send.call_count, list(rig.memory.find("lab").members)) == (0, [ME])
    rig.cells["names/space/lab"] = latest
    assert rig.memory.find("lab").is_current


async def test_an_idempotency_key_stands_only_for_the_write_that_it_came_with(rig):
    """The API forgets a key after so many other requests, and the file after so many writes."""

    async def write(name, text):
        draft = writer.ValidatedNote(Note(secrets.token_bytes(16), 0, text))
        return await rig.memory.write(rig.memory.find(name), [draft], 0, 0, text.encode())

    await rig.keep("lab", SPACE, [ME])
    token = ASKED.set(RequestTracker(None, Mock(), "daily"))
    first, again = await write("lab", "Monday"), await write("lab", "Monday")
    others = await write("lab", "Tuesday"), await write("private", "Monday")
    ASKED.reset(token)
    assert first == again
    assert len({first, *others}) == 3


async def test_a_document_that_would_exhaust_the_memory_is_refused_until_it_is_less(
    rig, monkeypatch
):
    monkeypatch.setattr(documents, "FOLDED_BYTES_MAX", 200_000, raising=False)
    shared = documents.Documents(SimpleNamespace(services={service.MemoryService: rig.memory}))
    await shared.edit("private", "plan", DocumentEdit(CounterEdit("runs")))
    flood = DocumentEdit(MapEdit("m", dict.fromkeys(map(str, range(1_000)), 1)))
    (id_,) = (await shared.edit("private", "plan", flood)).ids
    for _ in range(2):
        with pytest.raises(Problem, match="too large"):
            await shared.show("private", "plan", None)
    await rig.memory.change(rig.memory.find("private"), 0, 0, writer.forget, NoteChoice((id_,)))
    assert (await shared.show("private", "plan", None)).counters == {"runs": 1}


@pytest.mark.parametrize("fails", [False, True])
async def test_rewriting_a_large_file_leaves_most_of_the_time_to_other_work(
    rig, autojump_clock, fails
):
    """A writer that forgets all the time, or a full disk, must not keep the store busy."""
    began = []

    async def run(work, *_):
        if work is service._scrub_if_due:
            began.append(trio.current_time())
            await trio.sleep(60)
            if fails:
                raise Problem("memory-failed", "the disk is full")
        return True

    rig.memory.store.run = run
    with trio.move_on_after(1_000):
        await rig.memory._run_maintenance()
    assert 2 <= len(began) <= 5


async def test_the_owner_is_warned_of_an_outsider_who_can_write_a_roster(rig):
    rig.node.services = {service.MemoryService: rig.memory}
    rig.node.main.chain.state.books.cells.writers = {(ME, EVE), (EVE, KEYS[2].public)}
    keeper, rig.node.main.chain.state.books.rules.reserved_cells = SpaceKeeper(rig.node), False
    assert list(keeper.list_warnings()) == []
    await rig.keep("lab", SPACE, [ME])
    (warning,) = keeper.list_warnings()
    assert f"econode cell deny {compute_peer_id(EVE)}" in warning
    await rig.keep("lab", SPACE, [ME, EVE])
    assert list(keeper.list_warnings()) == []


async def test_a_space_says_when_its_quota_hides_notes(rig):
    rig.node.services = {service.MemoryService: rig.memory}
    await rig.keep("lab", SPACE, [ME])
    space, keeper = rig.memory.find("lab"), SpaceKeeper(rig.node)
    await rig.memory.write(
        space, [writer.ValidatedNote(Note(bytes(16), 0, x)) for x in "ab"], 0, 0, b""
    )
    assert "left out" not in "".join(_render(await keeper.describe(space)))
    lowered = schema.encode(replace(space.roster, notes_max=1))
    await rig.memory.store.run(fold.adopt_roster, space, lowered)
    assert "left out" in "".join(_render(await keeper.describe(space)))


async def test_episodes_that_could_not_be_read_are_sought_again(rig, monkeypatch):
    monkeypatch.setattr(episodes, "PAUSE_SECONDS", 0)
    monkeypatch.setattr(episodes, "Waits", Mock())
    place = Mock(id=bytes(16), services={service.MemoryService: rig.memory})
    place.flush.side_effect = OSError("the ledger is busy")
    noter = episodes.Episodes(place)
    with pytest.raises(OSError, match="busy"):
        await noter.run()
    with trio.move_on_after(10), pytest.raises(OSError, match="busy"):
        await noter.run()
    assert place.flush.call_count == 2


async def test_an_index_of_other_terms_is_renewed_at_the_start(rig, monkeypatch):
    space = rig.memory.find("private")
    with monkeypatch.context() as patch:
        patch.setattr(terms, "split", lambda text: text.lower().split())
        drafts = [writer.ValidatedNote(Note(bytes(16), 0, x, thread="t")) for x in ("Łódź", "next")]
        await rig.memory.write(space, drafts, 0, 0, b"")
    rig.memory.store.tables.all("DELETE FROM settings WHERE name = 'terms'")
    rig.stop()
    await rig.start()
    assert [x.row for x in rig.memory.store.tables.index.search(space.id, "lodz", 9)] == [1, 2]


async def test_a_left_copy_outlasts_a_restart_serves_nobody_and_can_be_erased(rig):
    rig.node.services = {service.MemoryService: rig.memory}
    rig.streams.can_reach.return_value = False
    await rig.keep("lab", SPACE, [ME, EVE])
    draft = writer.ValidatedNote(Note(bytes(16), 0, "only here"))
    await rig.memory.write(rig.memory.find("lab"), [draft], 0, 0, b"")
    assert await SpaceKeeper(rig.node).leave_space(rig.memory.find("lab")) == "lab-left"
    rig.stop()
    await rig.start()
    rig.node.services = {service.MemoryService: rig.memory}
    rig.streams.can_reach.return_value = True
    rig.streams.send.reset_mock()
    await rig.memory.tick()
    await rig.take(EVE, schema.encode(m.SpaceWantEntries(SPACE, b"")))
    assert rig.streams.send.call_count == 0
    copy = rig.memory.find("lab-left")
    assert not service._may_open(Mock(is_kept=True), copy)
    assert await SpaceKeeper(rig.node).leave_space(copy) is None
    assert rig.memory.store.tables.all("SELECT * FROM bodies") == []
