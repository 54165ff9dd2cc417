"""The members of a space end equal, whatever the network and dishonest members do."""

import hashlib
import tempfile
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from identity import schema
from identity.errors import InvalidBytes
from node.memory import finder, fold, logs, writer
from node.memory.exchange import PULL_SECONDS_MAX
from node.memory.schemas import NoteChoice
from node.problem import Problem
from protocols.memory import messages as m
from protocols.memory.documents import CounterAddition
from protocols.memory.entries import Add, Forget, Useful
from protocols.memory.notes import Link, Note, compute_id
from tests.memory.world import SPACE, TICK_S, World

ACTIONS = ("note", "keyed", "forget", "count", "put", "type", "restart", "part", "tick", "deliver")


class Story:
    """Does what a test drew, and remembers what must be there at the end."""

    def __init__(self, world):
        self.world, self.kept, self.plain, self.total, self.typed = world, set(), set(), 0, ""

    def do(self, action, holder, number):
        world, mark = self.world, chr(0x4E00 + len(self.typed))
        if action in ("note", "keyed"):
            key = f"key-{number % 2}" if action == "keyed" else None
            if any(x.key == key and not _may(holder, x) for x in holder.list_notes() if key):
                key = None
            id_ = holder.remember(f"pump {number}", key=key, thread="hall", speaker="Ann")
            self.kept.add(id_)
            self.plain |= set() if key else {id_}
        elif action == "forget":
            if own := [x.id for x in holder.list_notes() if x.trusted and _may(holder, x)]:
                self.kept -= set(holder.forget(own[number % len(own)]))
        elif action == "count":
            holder.edit(CounterAddition("runs", number))
            self.total += number
        elif action == "put":
            holder.edit(holder.read_document().make_put("map", "limits", {"heat": str(number)}))
        elif action == "type":
            text = holder.read_document().get_text("log")
            holder.edit(text.make_splice(number % (len(text.value) + 1), 0, mark))
            self.typed += mark
        elif action == "restart":
            holder.restart()
        elif action == "part":
            world.part(*(number >> bit & 1 for bit in range(4)))
        elif action == "tick":
            world.tick()
        else:
            world.deliver(number, loss=0.1)


def _may(holder, note):
    rows = [finder.find_row(holder.tables, holder.space, note.id)]
    return writer._filter_editable(holder.tables, holder.space, rows)


def _look(holder):
    notes = sorted((x.id, x.author, x.text, x.conflicts) for x in holder.list_notes())
    document = holder.read_document()
    content = (document.counters, document.collections, document.get_text("log").value)
    return notes, sorted(x.id for x in holder.search("pump")), document.version, content


@settings(max_examples=15)
@given(st.randoms(use_true_random=True))
def test_four_writers_that_are_parted_and_restarted_lose_nothing_and_end_equal(draw):
    roles = ("editor", "writer", "writer")
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(World(Path(folder), roles, draw.random())) as world,
    ):
        story = Story(world)
        for action in draw.choices(ACTIONS, (3, 3, 1, 1, 1, 2, 1, 1, 3, 5), k=150):
            story.do(action, draw.choice(world.holders), draw.randrange(32))
        world.heal()
        first, *others = map(_look, world.holders)
        assert others == [first] * 3
        notes, found, _, (counters, _, text) = first
        assert found == [each[0] for each in notes]
        assert story.plain & story.kept <= set(found) <= story.kept
        assert (counters.get("runs", 0), sorted(text)) == (story.total, list(story.typed))
        for holder in world.holders:
            held = holder.tables.column("SELECT id FROM notes WHERE is_held AND document IS NULL")
            assert {id_.hex() for id_ in held} == story.kept


def test_a_restored_writer_forks_nothing_and_erases_again(make):
    world, keeper, ann = make("writer")
    secret = ann.remember("secret")
    ann.back_up()
    ann.remember("after the backup")
    ann.forget(secret)
    world.settle()
    ann.restart(from_backup=True)
    ann.remember("after the restore")
    world.settle()
    assert keeper.list_texts() == ann.list_texts() == ["after the backup", "after the restore"]
    assert secret not in ann.list_held()


def test_a_writer_cannot_forget_or_replace_the_notes_of_others(make):
    world, keeper, eve, reader = make("writer", "reader")
    note = bytes.fromhex(keeper.remember("true"))
    world.settle()
    eve.sign(Forget(note), Add(bytes(32), 9, (note,)))
    world.settle()
    assert keeper.list_texts() == reader.list_texts() == ["true"]


def test_the_entries_of_a_reader_do_not_count(make):
    world, keeper, eve = make("reader")
    eve.space.members[eve.me] = replace(eve.space.members[eve.me], role="writer")
    eve.remember("smuggled")
    world.settle()
    assert (eve.list_texts(), keeper.list_texts()) == (["smuggled"], [])


@pytest.mark.parametrize("role", [None, "removed", "closed"])
def test_outsiders_get_no_answer_whatever_they_ask(make, role):
    world, keeper, eve = make(role)
    note = bytes.fromhex(keeper.remember("members only"))
    log = logs.open_own_log(keeper.tables, keeper.space, 0)
    questions = (
        m.SpaceWantEntries(SPACE, b""),
        m.SpaceWantBodies(SPACE, (note,)),
        m.SpaceAskHeld(SPACE, log.id, 1),
        m.SpaceHave(SPACE, world.recorded, bytes(32), 1),
    )

    def count_answers():
        handle = keeper.exchange.handle
        return [len(handle(eve.me, each, world.now, {eve.me})) for each in questions]

    assert count_answers() == [0] * 4
    world.set_role(eve, "reader")
    assert all(count_answers()[:3])


def test_a_member_that_knows_of_a_new_roster_serves_nothing_until_it_has_it(make):
    world, keeper, ann, eve = make("writer", "writer")
    world.part(0, 1, 1)
    world.set_role(eve, "removed")
    ann.remember("after the removal")
    eve.remember("backdated")
    world.settle()
    assert not ann.exchange.handle(eve.me, m.SpaceWantEntries(SPACE, b""), world.now, {eve.me})
    world.heal()
    assert keeper.list_texts() == ann.list_texts() == ["after the removal"]
    assert eve.list_texts() == []


def test_closing_an_editor_brings_back_what_it_replaced_and_can_be_undone(make):
    world, keeper, eve, ann = make("editor", "writer")
    keeper.remember("3 bar", key="pressure")
    world.settle()
    ann.remember("as eve says", links=(Link("cites", eve.remember("30 bar", key="pressure")),))
    world.settle()
    world.set_role(eve, "closed")
    world.settle()
    found = sorted((x.text, x.cites_closed) for x in ann.list_notes())
    assert found == [("3 bar", False), ("as eve says", True)]
    assert [x.text for x in ann.search("bar")] == ["3 bar"]
    world.set_role(eve, "editor")
    world.settle()
    assert ann.list_texts() == ["30 bar", "as eve says"]


def test_a_fork_ends_the_log_at_the_same_place_everywhere(make):
    world, keeper, eve, ann, late = make("writer", "writer", "reader")
    world.part(0, 0, 0, 1)
    eve.remember("common")
    world.settle()
    eve.back_up()
    nonce = eve.space.nonce
    for sides, word in (((0, 0, 1, 2), "left"), ((0, 1, 1, 2), "right")):
        world.part(*sides)
        for number in range(3):
            eve.remember(f"{word} {number}")
        world.settle()
        if word == "left":
            eve.restart(from_backup=True)
            eve.space.nonce = nonce
    assert keeper.list_texts() != ann.list_texts()
    world.part(0, 1, 0, 0)
    world.settle()
    assert [x.list_texts() for x in (keeper, ann, late)] == [["common"]] * 3


def test_members_leave_out_the_same_notes_beyond_a_quota(make):
    world, keeper, eve, ann = make("writer", "reader", notes_max=2)
    first = [eve.remember(f"note {n}") for n in range(2)]
    with pytest.raises(Problem, match="may keep 2 notes"):
        eve.remember("refused")
    eve.space.roster = replace(eve.space.roster, notes_max=9)
    eve.remember("note 2")
    world.settle()
    assert keeper.list_texts() == ann.list_texts() == ["note 0", "note 1"]
    keeper.forget(first[0])
    world.settle()
    assert keeper.list_texts() == ann.list_texts() == ["note 1", "note 2"]


def test_a_malformed_body_holds_up_no_other(make):
    world, keeper, eve = make("writer")
    bodies = [b"\xff", schema.encode(Note(bytes(16), 0, " "))]
    log = eve.sign(*(Add(hashlib.sha256(x).digest(), len(x), ()) for x in bodies))
    for data in bodies:
        id_ = compute_id(log.id, hashlib.sha256(data).digest())
        eve.tables.all("INSERT INTO bodies SELECT row, ?, NULL FROM notes WHERE id = ?", data, id_)
    eve.remember("well-formed", value="[" * 5_000)
    world.settle()
    assert [(x.text, x.value) for x in keeper.list_notes()] == [("well-formed", "[" * 5_000)]
    assert finder.count_notes(keeper.tables, keeper.space) == (1, 0, 0)


def test_forged_entries_are_a_fault_and_other_bodies_are_not_taken(make):
    world, keeper, eve = make("writer")
    eve.remember("true")
    eve.tables.all("UPDATE bodies SET data = ?", schema.encode(Note(bytes(16), 0, "false")))
    world.settle()
    assert finder.count_notes(keeper.tables, keeper.space) == (0, 1, 0)
    eve.remember("forged")
    data = eve.tables.one("SELECT data FROM entries WHERE position = 1")
    eve.tables.all("UPDATE entries SET data = ?", data[:-1] + bytes([data[-1] ^ 1]))
    with pytest.raises(InvalidBytes):
        world.settle()


def test_a_member_that_always_has_more_keeps_no_other_from_being_heard(make):
    world, keeper, eve, ann = make("writer", "writer")
    world.part(0, 1, 0)
    near = {eve.me, ann.me}
    keeper.exchange.handle(
        eve.me, m.SpaceHave(SPACE, world.recorded, bytes(32), 1), world.now, near
    )
    world.list_near = lambda holder: near if holder is keeper else {keeper.me}
    ann.remember("honest")
    for _ in range(round(PULL_SECONDS_MAX / TICK_S) + 2):
        world.run(TICK_S)
        eve.sign(Useful(bytes(32)))
        data = eve.tables.one("SELECT data FROM entries ORDER BY position DESC")
        more = m.SpaceEntries(SPACE, (data,), True)
        world.post(keeper, keeper.exchange.handle(eve.me, more, world.now, near))
    assert keeper.list_texts() == ["honest"]


def test_a_full_node_fetches_the_rest_once_it_has_room(make):
    world, keeper, ann = make("reader")
    ann.tables.bytes_max = 1
    keeper.remember("later")
    world.settle()
    assert ann.list_texts() == []
    ann.tables.bytes_max = 1 << 30
    world.settle()
    assert ann.list_texts() == ["later"]


def test_notes_expire_by_default_only_after_the_marks_of_others_were_heard(make):
    world, keeper, ann = make("writer", keep_ms=1_000)
    useful, _ = ann.remember("useful"), ann.remember("stale")
    world.settle()
    world.part(0, 1)
    writer.mark_useful(keeper.tables, keeper.space, NoteChoice((useful,)), world.ms)
    world.settle()
    assert not ann.exchange.has_caught_up(ann.space, set())
    assert not ann.exchange.has_caught_up(ann.space, {keeper.me})
    world.heal()
    assert ann.exchange.has_caught_up(ann.space, {keeper.me})
    writer.expire(ann.tables, ann.space, world.ms, True)
    world.settle()
    assert keeper.list_texts() == ann.list_texts() == ["useful"]


def test_a_key_is_known_to_await_the_body_that_replaces_its_note(make):
    world, keeper, ann = make("reader")
    keeper.remember("old", key="k")
    world.settle()
    keeper.remember("new", key="k")
    world.tick()
    seen = set()
    while world.flying:
        world.deliver(1)
        seen.add((*ann.list_texts(), finder.lacks_successor(ann.tables, ann.space, "k")))
    assert seen == {("old", False), (True,), ("new", False)}


def test_a_flood_of_links_crowds_out_no_trusted_note(make):
    world, keeper, eve = make("writer")
    link = (Link("about", "pump"),)
    eve.write(
        *(Note(n.to_bytes(16), 0, f"noise {n}", links=link) for n in range(finder.WALKED_MAX))
    )
    world.settle()
    keeper.remember("true", links=link)
    found = finder.list_related(keeper.tables, keeper.space, "pump", 1, None, world.ms).notes
    assert (found[0].text, len(found)) == ("true", finder.WALKED_MAX)
    fold.set_regard(keeper.tables, keeper.space, eve.me, "muted")
    assert (keeper.list_texts(), keeper.search("noise")) == (["true"], ())


def test_a_link_takes_an_id_as_searches_print_it(make):
    world, keeper = make()
    pump = keeper.remember("the pump")
    keeper.remember("a key like an id", key=pump[:9])
    links = tuple(Link("see", to) for to in (pump[:8], pump[:9], "0" * 12))
    keeper.remember("its valve", links=links)
    (found,) = finder.list_related(keeper.tables, keeper.space, pump, 1, None, world.ms).notes
    assert [link.to for link in found.links] == [pump, pump[:9], "0" * 12]


def test_a_write_that_overlaps_leaving_is_refused(make):
    world, keeper = make()
    space = keeper.space
    keeper.tables.drop_space(space)
    with pytest.raises(Problem, match="lab"):
        writer.add(
            keeper.tables, space, [writer.ValidatedNote(Note(bytes(16), 0, "lost"))], world.ms
        )
    assert keeper.list_held() == set()


def test_forgetting_a_private_note_reaches_past_a_version_that_expired(make):
    world, keeper = make()
    keeper.space.name = "private"
    keeper.remember("first", key="k")
    keeper.remember("second", key="k", expires_ms=world.ms + 1)
    last = keeper.remember("third", key="k")
    writer.expire(keeper.tables, keeper.space, world.ms + 1, False)
    keeper.forget(last)
    assert keeper.list_held() == set()


def test_a_member_that_left_a_note_out_does_not_count_as_a_copy(make):
    world, keeper, ann = make("writer", notes_max=1)
    ann.back_up()
    ann.remember("before the loss")
    world.settle()
    ann.restart(from_backup=True)
    ann.remember("beyond the quota")
    world.settle()
    log = logs.open_own_log(ann.tables, ann.space, 0)
    world.post(ann, ann.exchange.count_copies(ann.space, log, {keeper.me})[1])
    world.deliver()
    assert keeper.list_texts() == ["before the loss"]
    assert ann.exchange.count_copies(ann.space, log, {keeper.me})[0] == 0


def test_neither_a_reader_nor_a_pull_without_room_tells_which_notes_are_useful(make):
    world, keeper, ann, reader = make("writer", "reader")
    world.part(0, 1, 1)
    world.settle()
    assert not ann.exchange.has_caught_up(ann.space, {reader.me})
    ann.tables.bytes_max = 1
    world.heal()
    assert not ann.exchange.has_caught_up(ann.space, {keeper.me})
    ann.tables.bytes_max = 1 << 30
    world.settle()
    assert ann.exchange.has_caught_up(ann.space, {keeper.me})


def test_an_expiry_that_is_cut_short_leaves_no_body_missing_for_ever(make, monkeypatch):
    world, keeper, late = make("reader")
    keeper.remember("brief", expires_ms=world.ms)
    with monkeypatch.context() as patch:
        patch.setattr(logs, "write_items", Mock(side_effect=OSError("no power")))
        with pytest.raises(OSError, match="power"):
            writer.expire(keeper.tables, keeper.space, world.ms, False)
    writer.expire(keeper.tables, keeper.space, world.ms, False)
    world.settle()
    assert finder.count_notes(late.tables, late.space) == (0, 0, 0)


def test_a_writer_that_continues_its_last_log_does_not_fork_it_after_a_restore(make, monkeypatch):
    monkeypatch.setattr(logs, "SPARE_LOGS", logs.LOGS_MAX - 1)
    world, keeper, ann = make("writer")
    ann.remember("1")
    ann.back_up()
    for text, from_backup in (("2", False), ("3", True), ("4", False)):
        ann.restart(from_backup=from_backup)
        ann.remember(text)
        world.settle()
    assert keeper.list_texts() == ann.list_texts() == ["1", "2", "3", "4"]
    assert len(logs.list_heads(keeper.tables, keeper.space)) == 2
