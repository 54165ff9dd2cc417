"""How the pieces that a served function yields are passed on."""

from queue import SimpleQueue

from econode.agents.functions import TaskFunction
from econode.agents.runs import Control


def run(function, emit):
    control = Control()
    control.emit = emit
    with control.as_current():
        return TaskFunction(function)(b"")


def test_many_small_pieces_go_together():
    def count(_):
        yield from map(str, range(100_000))

    sent = []
    assert run(count, sent.append) == b"".join(sent) == "".join(count(b"")).encode()
    assert len(sent) < 10_000


def test_no_piece_waits_for_a_function_that_pauses():
    sent = SimpleQueue()

    def pause(_):
        yield "a"
        yield "b"
        yield sent.get(timeout=30) + sent.get(timeout=30)

    assert run(pause, sent.put) == b"abab"
