"""Keys and versions of notes: who may change them, and which version a search finds."""

import pytest

from node.features.memory import fold, writer
from node.features.memory.schemas import NoteChoice
from node.problem import Problem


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
