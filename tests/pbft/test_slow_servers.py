"""A member catches up although every answer comes long after it stopped waiting."""

import pytest

from tests.pbft.world import World

LATE_MS = 7_000


class SlowWorld(World):
    """What is read from a ledger arrives late, as over a thin line or from a busy machine."""

    def __init__(self):
        self.due, self.has_batches = [], True
        super().__init__(4)

    def serve(self, *asked):
        if self.has_batches:
            self.due.append((self.now_ms + LATE_MS, super().serve, asked))

    def serve_state(self, *asked):
        self.due.append((self.now_ms + LATE_MS, super().serve_state, asked))

    def settle(self):
        while self.due and self.due[0][0] <= self.now_ms:
            _, answer, asked = self.due.pop(0)
            answer(*asked)
        super().settle()


@pytest.mark.parametrize("has_batches", [True, False], ids=["batches", "state"])
def test_late_answers_are_used(has_batches):
    world = SlowWorld()
    world.has_batches, ahead, behind = has_batches, world.nodes[0], world.nodes[3]
    behind.is_up = False
    while ahead.core.executed < 55:
        world.submit()
        world.settle()
    behind.is_up = True
    wanted = ahead.core.executed if has_batches else 50
    for _ in range(120):
        if behind.core.executed < wanted:
            world.tick(1_000)
    assert behind.core.executed >= wanted
    assert not world.faults
