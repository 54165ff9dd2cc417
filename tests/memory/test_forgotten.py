"""An author keeps for a week what an editor has forgotten."""

from node.memory import finder, listing, writer
from node.memory.local_spaces import FORGOTTEN_KEPT_MS, file_rescued


def list_copies(holder, now_ms):
    """Do the node's maintenance, and return the texts in the holder's other spaces, by name."""
    tables = holder.tables
    for space in tables.spaces.values():
        writer.expire(tables, space, now_ms, by_default=True)
    file_rescued(tables, bytes(32), now_ms)
    wanted = finder.Filter(now_ms=now_ms)
    return {
        space.name: [x.text for x in listing.list_notes(tables, space, wanted, "", 99).notes]
        for space in tables.spaces.values()
        if space is not holder.space
    }


def test_only_the_author_keeps_a_copy_and_only_for_a_week(make):
    world, editor, author, reader = make("writer", "reader")
    theirs, own = author.remember("The pump leaks", key="pump"), author.remember("A secret")
    world.settle()
    editor.forget(theirs, editor.remember("The editor's own"))
    author.forget(own)
    world.settle()
    author.restart()
    assert [holder.list_texts() for holder in world.holders] == [[], [], []]
    assert [list_copies(holder, world.ms) for holder in (editor, reader)] == [{}, {}]
    for age_ms in (0, FORGOTTEN_KEPT_MS - 1):
        assert list_copies(author, world.ms + age_ms) == {"lab-forgotten": ["The pump leaks"]}
    assert list_copies(author, world.ms + FORGOTTEN_KEPT_MS) == {}
    assert author.tables.all("SELECT data FROM bodies UNION SELECT data FROM rescued") == []
