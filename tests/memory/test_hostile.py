"""A dishonest writer can neither stall a space nor make its members' work grow out of bounds."""

import hashlib
from functools import partial

import pytest
from msgspec.structs import replace

from node.memory import exchange, finder, logs, writer
from protocols.memory import messages as m
from protocols.memory.entries import NO_PREVIOUS, Add, Forget, SpaceEntry, Useful, sign_entry
from protocols.memory.notes import Note
from tests.memory.world import SPACE


def hand_over(world, sender, holder, statements):
    """Have `holder` ask `sender` for entries, and give it these."""
    world.now += 2 * exchange.PULL_SECONDS_MAX
    holder.exchange.tick(world.now, set())
    have = m.SpaceHave(SPACE, world.recorded, bytes(32), int(world.now))
    for message in (have, m.SpaceEntries(SPACE, tuple(statements), False)):
        holder.exchange.handle(sender.me, message, world.now, {sender.me})


def test_logs_that_a_member_must_refuse_hold_up_no_others(make, monkeypatch):
    monkeypatch.setattr(logs, "LOGS_MAX", 4)
    monkeypatch.setattr(logs, "SPARE_LOGS", 0)
    monkeypatch.setattr(exchange, "BATCH_BYTES", 1)
    world, keeper, eve, ann = make("writer", "writer")
    world.part(0, 1, 2)
    ann.remember("honest")
    keeper.remember("honest too")
    heads = [x for each in (keeper, ann) for x in logs.list_heads(each.tables, each.space)]
    entries = (
        SpaceEntry(n.to_bytes(16), 0, NO_PREVIOUS, (Useful(NO_PREVIOUS),)) for n in range(10**6)
    )
    signed = (sign_entry(eve.key, SPACE, each) for each in entries)
    lowest = (x.data for x in signed if x.log < min(heads).log)
    for holder in (keeper, ann) * 4:
        hand_over(world, eve, holder, [next(lowest)])
    world.part(0, 1, 0)
    world.settle()
    assert keeper.list_texts() == ann.list_texts() == ["honest", "honest too"]


def count_steps(holder, work):
    """Hundreds of SQLite's instructions, as a measure of work that no load disturbs."""
    steps = []
    holder.tables.db.set_progress_handler(lambda: steps.append(1), 100)
    work()
    holder.tables.db.set_progress_handler(None, 0)
    return len(steps)


def make_adds(first, count, *replaces):
    return [Add(n.to_bytes(32), 9, replaces) for n in range(first, first + count)]


def test_a_flood_of_marks_slows_neither_reading_nor_marking_a_note(make):
    world, keeper, eve = make("writer", notes_max=10_000)
    note = bytes.fromhex(keeper.remember("true", key="pump"))

    def use():
        keeper.sign(Useful(note))
        assert [x.text for x in keeper.search("true")] == ["true"]

    before = count_steps(keeper, use)
    eve.sign(*[Useful(note), Forget(note)] * 1_000, *make_adds(0, 2_000, note))
    world.settle()
    assert count_steps(keeper, use) < 2 * before + 5


def test_a_body_that_is_listed_again_replaces_nothing_more(make):
    world, keeper, eve = make("writer")
    eve.remember("once")
    data = eve.tables.one("SELECT data FROM bodies")
    again = (Add(hashlib.sha256(data).digest(), len(data), (n.to_bytes(32),)) for n in range(99))
    eve.sign(*again)
    world.settle()
    assert [(x.text, x.replaces) for x in keeper.list_notes()] == [("once", ())]


def test_a_claim_to_replace_a_note_makes_no_reader_of_its_key_wait(make):
    world, keeper, eve = make("writer")
    note = bytes.fromhex(keeper.remember("true", key="pump"))
    own = bytes.fromhex(eve.remember("false", key="pump"))
    eve.sign(*make_adds(0, 1, note, own))
    world.settle()
    assert not finder.lacks_successor(keeper.tables, keeper.space, "pump")


def test_many_versions_and_rivals_under_one_key_cost_no_quadratic_work(make):
    world, keeper, eve = make("writer")
    steps = []

    def look():
        assert finder.count_notes(keeper.tables, keeper.space)[2] == len(keeper.list_notes())

    for key in ("few", "many"):
        count = 50 if key == "few" else 400
        eve.write(*(Note(n.to_bytes(16), 0, f"old {n}", key=key) for n in range(count)))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(writer, "REPLACED_MAX", 0)
            eve.write(*(Note(n.to_bytes(16), 0, f"rival {n}", key=key) for n in range(count)))
        world.settle()
        steps.append(count_steps(keeper, look) / len(keeper.list_notes()))
    assert steps[1] < 1.5 * steps[0]


def test_forks_at_each_position_of_a_log_cost_no_quadratic_work(make):
    world, keeper, eve = make("writer")
    steps = []
    for length in (10, 80):
        eve.restart()
        for position in range(length):
            eve.sign(*make_adds(10 * position, 10))
        world.settle()
        rivals = (
            SpaceEntry(eve.space.nonce, n, NO_PREVIOUS, (Useful(NO_PREVIOUS),))
            for n in range(length)
        )
        forks = [sign_entry(eve.key, SPACE, each).data for each in rivals][::-1]
        steps.append(count_steps(keeper, partial(hand_over, world, eve, keeper, forks)) / length)
        assert finder.count_notes(keeper.tables, keeper.space) == (0, 0, 0)
    assert steps[1] < 1.5 * steps[0]


def test_notes_beyond_a_quota_do_not_slow_later_entries(make):
    world, keeper, eve, ann = make("writer", "writer", notes_max=5)
    steps = []
    for first, count in ((0, 10), (10, 3_000)):
        eve.sign(*make_adds(first, count))
        world.settle()
        for writer_ in (eve, ann):
            writer_.sign(Useful(NO_PREVIOUS))
            data = writer_.tables.one("SELECT data FROM entries ORDER BY rowid DESC")
            steps.append(count_steps(keeper, partial(hand_over, world, writer_, keeper, [data])))
    assert max(steps[2:]) < 2 * max(steps[:2])


def test_a_malformed_body_frees_its_place_in_the_quota_at_once(make):
    world, keeper, eve = make("writer", notes_max=1)
    eve.sign(Add(hashlib.sha256(b"\xff").digest(), 1, ()))
    eve.tables.all("INSERT INTO bodies SELECT row, x'ff', NULL FROM notes")
    eve.space.roster = replace(eve.space.roster, notes_max=2)
    eve.remember("second")
    world.settle()
    assert keeper.list_texts() == ["second"]


def test_a_message_beyond_a_batch_is_taken_only_in_part(make, monkeypatch):
    monkeypatch.setattr(exchange, "BATCH_BYTES", 1)
    world, keeper, eve = make("writer")
    for _ in range(9):
        eve.sign(Useful(NO_PREVIOUS))
    hand_over(world, eve, keeper, eve.tables.column("SELECT data FROM entries"))
    assert [head.length for head in logs.list_heads(keeper.tables, keeper.space)] == [2]


def test_bodies_that_nobody_has_do_not_delay_each_new_note(make):
    world, keeper, eve, ann = make("writer", "writer", notes_max=9_000)
    eve.sign(*make_adds(0, 8 * m.BATCH_MAX))
    world.run(2)
    world.part(0, 1, 0)
    ann.remember("new")
    world.tick()
    world.deliver(14)
    assert keeper.list_texts() == ["new"]
