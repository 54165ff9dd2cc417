"""How `map` and `task submit` cut a batch into packs, when the node refuses or does not answer."""

from types import SimpleNamespace

import pytest

from econode import batches
from econode.batches import Feeder
from econode.errors import Refused
from econode.packing import AHEAD, GROWTH, Packer, Room
from node.features.tasks.commands.batch import Batch, Cut
from node.features.tasks.commands.parts import Cutter

TASK = "ab" * 32


class Node:
    """Advises packs of `items`, stores everything, and refuses packs as `refusal`."""

    def __init__(self, refusal="", items=4_000):
        self.refusal, self.items, self.asked = refusal, items, []

    async def ask_json(self, method, path, params=None, body=None, content=None, key=None):
        if path == "/v1/packs/size":
            return {"items": self.items, "slots": 24, "measuring": False}
        if method == "PUT":
            return {"digest": "d", "blobs": [{"digest": "d"}] * len((body or {}).get("blobs", ()))}
        self.asked.append([task.get("items", 1) for task in body["tasks"]])
        if self.refusal and max(self.asked[-1]) > 1:
            raise Refused(409, self.refusal, "no", "", "")
        return {"position": 1, "tasks": [TASK] * len(body["tasks"])}

    def task(self, _):
        return SimpleNamespace(verification="exact")

    def call(self, route, **_):
        return SimpleNamespace(items=self.items, measuring=False, run_us=0)


def feed(node, inputs):
    return Feeder(node, "work", inputs, bytes, {}, sealed=False, key=None)


async def test_a_pack_that_is_too_much_is_opened_in_parts_and_each_input_once():
    feeder, opened = feed(Node("limit-reached"), [b"x"] * 600), []
    while feeder.has_more:
        opened += await feeder.advance(Room(2, 600))
    assert sorted(item.number for parcel in opened for item in parcel.inputs) == list(range(600))


@pytest.mark.parametrize("returns", [True, False])
async def test_a_batch_that_has_begun_waits_for_verifiers_that_withdrew(returns, monkeypatch):
    now_s, node = [1_000], Node()
    monkeypatch.setattr(batches, "time", SimpleNamespace(monotonic=lambda: now_s[0]))
    feeder = feed(node, [b"x"] * 600)
    await feeder.advance(Room(1, 300))
    node.refusal = "too-few-verifiers"
    for now_s[0] in range(1_000, 1_120):
        assert await feeder.advance(Room(1, 300)) is None
    assert node.asked == [[300]] * 25
    node.refusal, now_s[0] = ("" if returns else node.refusal), 1_120
    opened = await feeder.advance(Room(1, 300))
    assert [len(parcel.inputs) for parcel in opened] == ([300] if returns else [])


async def test_a_pack_that_may_be_open_is_not_submitted_again():
    node = Node("outcome-unknown")
    with pytest.raises(Refused):
        await feed(node, [b"x"] * 200).advance(Room(1, 200))
    assert node.asked == [[200]]


async def test_a_node_of_an_older_release_is_named_as_the_cause():
    class Older(Node):
        async def ask_json(self, method, path, *params, **request):
            if path == "/v1/tasks":
                raise Refused(
                    400, "invalid-request", "Object contains unknown field `paced`", "", ""
                )
            return await super().ask_json(method, path, *params, **request)

    with pytest.raises(Refused, match=r"older release.*restart the node"):
        await feed(Older(), [b"x"]).advance(Room(1))


async def test_a_large_input_gets_a_task_of_its_own():
    node = Node()
    await feed(node, [b"x"] * 5 + [bytes(5 << 20)] + [b"x"] * 5).advance(Room(8, 100))
    assert node.asked == [[5, 1, 5]]


@pytest.mark.parametrize("ended", [0, 100, 1_000])
async def test_a_program_that_stops_early_has_ordered_a_bounded_multiple_of_what_it_read(ended):
    packer = Packer(Node(), 100_000, None, may_pack=True)
    packer.note_ended(TASK, ended)
    room = await packer.find_room(0, 0, ended)
    most = max(AHEAD, GROWTH * ended)
    assert most / 2 < room.tasks * room.items <= most


def test_a_resumed_folder_is_cut_as_before_also_after_a_refused_pack(tmp_path):
    files = [tmp_path / str(number) for number in range(400)]
    for file in files:
        file.write_bytes(b"x")
    terms = SimpleNamespace(options=SimpleNamespace(pool=0))

    def begin(items):
        batch = Batch(files, tmp_path / "note")
        batch.recall(Node())
        batch.ids[0] = TASK
        return Cutter(Node(items=items), batch, terms, True)

    (tmp_path / "note").touch()
    first = begin(100)
    assert first.cut(16) == Cut(116, True)
    assert first.cut(116) == Cut(216, True)
    first.give_up(116)
    cuts = [first.cut(at) for at in (16, 116, 180)]
    assert cuts == [Cut(116, True), Cut(180, False), Cut(244, False)]
    again = begin(256)
    assert [again.cut(at) for at in (16, 116, 180)] == cuts
