"""Keys and versions of notes: who may change them, and which version a search finds."""

import pytest

from node.memory import finder, fold, listing, writer
from node.memory.schemas import NoteChoice
from node.problem import Problem
from protocols.memory.notes import Note


def test_a_writer_is_refused_a_key_that_would_keep_anothers_note(make):
    world, keeper, ann = make("writer")
    keeper.remember("old", key="k")
    ann.remember("concurrent", key="k")
    world.settle()
    with pytest.raises(Problem, match="'k' holds a note of"):
        ann.remember("new", key="k")
    with pytest.raises(Problem, match="'k' holds a note of"):
        writer.forget(ann.tables, ann.space, NoteChoice(keys=("k",)), world.ms)
    assert ann.list_texts() == ["concurrent", "old"]
    fold.set_regard(ann.tables, ann.space, keeper.me, "muted")
    ann.remember("new", key="k")
    assert ann.list_texts() == ["new"]


@pytest.mark.parametrize("is_stepwise", [False, True])
def test_a_time_finds_the_latest_version_that_was_valid_then(make, is_stepwise):
    def find(holder, at_ms):
        place, wanted = (holder.tables, holder.space), finder.Filter(now_ms=world.ms, at_ms=at_ms)
        found = [x.text for x in finder.search(*place, "lives", 9, wanted, {}).notes]
        assert found == [x.text for x in listing.list_notes(*place, wanted, "", 9).notes]
        return [text.split()[1] for text in found]

    world, keeper, ann = make("writer")
    homes = ("Pariss", 20, 23), ("Paris", 20, 23), ("Rome", 23, None), ("Oslo", 25, None)
    for town, start, end in homes:
        ann.remember(f"lives {town}", key="home", valid_from_ms=start, valid_until_ms=end)
        world.run(5 * is_stepwise)
    world.settle()
    for holder in (keeper, ann):
        found = [find(holder, at) for at in (19, 21, 23, 25, None)]
        assert found == [[], ["Paris"], ["Rome"], ["Oslo"], ["Oslo"]]
    world.set_role(ann, "closed")
    assert find(keeper, 21) == []
    world.set_role(ann, "writer")
    assert find(keeper, 21) == ["Paris"]
    last = keeper.remember("lives Bern", key="home")
    assert find(keeper, 21) == ["Bern"]
    keeper.forget(last)
    assert keeper.tables.all("SELECT * FROM search_notes") == []


def test_a_correction_keeps_the_key(make):
    def correct(*ids):
        draft = writer.ValidatedNote(Note(bytes(16), 0, "right"), ids)
        writer.add(keeper.tables, keeper.space, [draft], world.ms)

    world, keeper = make()
    correct(keeper.remember("wrong", key="k"))
    (note,) = keeper.list_notes()
    assert (note.text, note.key) == ("right", "k")
    with pytest.raises(Problem, match="one key"):
        correct(note.id, keeper.remember("other", key="l"))
