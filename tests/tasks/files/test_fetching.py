"""The transfer core against simulated holders: slow, dying, lying, partial and absent ones."""

import heapq
import random
from collections import Counter, deque
from itertools import count

import pytest

from crdt.facts.tasks import FileRef
from protocols.state_tree import StateTree, hash_chunks
from protocols.tasks.files import fetching
from protocols.tasks.files.messages import FileAsk, FileChunk, FileHave
from protocols.tasks.files.tree import CHUNK_BYTES, rank_holders

CHUNKS = [bytes([n]) * CHUNK_BYTES for n in range(39)] + [b"end"]
TREE = StateTree(hash_chunks(CHUNKS))
FILE = FileRef(TREE.root, sum(map(len, CHUNKS)))


def simulate(kinds, seed=0, have=(), chunk_ms=None):
    """Returns the written indexes, the other outcomes, chunks sent by holder, the time, and the
    longest queue at a holder."""
    draw, core, order, events = random.Random(seed), fetching.Fetches(), count(), []
    written, outcomes, sent, busy, longest, now = [], [], Counter(), Counter(), 0, 0
    speed = {peer: chunk_ms or draw.randint(5, 40) for peer in kinds}
    core.begin(FILE, have, now)
    actions = core.add_holders(FILE, kinds, now, is_patient=True)
    for tick in range(fetching.ASK_MS_MIN, 10**6, fetching.ASK_MS_MIN):
        while True:
            for action in actions:
                if isinstance(action, fetching.WriteFileChunk):
                    assert action.chunk.data == CHUNKS[action.chunk.index]
                    written.append(action.chunk.index)
                elif not isinstance(action, fetching.SendFileMessage):
                    outcomes.append(action)
                elif reply := _answer(kinds[action.peer], action.message, sent[action.peer], now):
                    peer, is_chunk = action.peer, isinstance(reply, FileChunk)
                    sent[peer] += is_chunk
                    busy[peer] = max(busy[peer], now) + (speed[peer] if is_chunk else 0)
                    longest = max(longest, busy[peer] - now)
                    heapq.heappush(events, (busy[peer] + 2, next(order), peer, reply))
            if not len(core):
                return written, outcomes, sent, now, longest
            if not events or events[0][0] > tick:
                break
            now, _, peer, reply = heapq.heappop(events)
            take = core.on_chunk if isinstance(reply, FileChunk) else core.on_have
            actions = take(peer, reply, now)
        now, actions = tick, core.on_timer(tick)
    raise AssertionError("the fetch did not end")


def _answer(kind, message, sent, now):
    if kind == "dies" and sent >= 4:
        return None
    has = {"lacks": 0, "late": min(len(CHUNKS), max(0, now - 30_000) // 100)}.get(kind, len(CHUNKS))
    if isinstance(message, FileAsk) or message.index >= has:
        return FileHave(FILE, has, kind == "late")
    data = CHUNKS[message.index]
    wrong = b"\xff" * len(data) if kind == "lies" and sent >= 4 else data
    return FileChunk(FILE, message.index, wrong, TREE.get_path(message.index))


@pytest.mark.parametrize("seed", range(12))
def test_holders_that_die_lie_or_lack_the_file_only_delay_it(seed):
    kinds = ["honest", "dies", "lies", "lacks"]
    random.Random(seed).shuffle(kinds)
    written, outcomes, _, now, _ = simulate({kind.encode(): kind for kind in kinds}, seed)
    assert sorted(written) == list(range(len(CHUNKS)))
    assert set(outcomes) <= {fetching.Lied(b"lies", FILE)}
    assert now < 4_000


def test_each_missing_chunk_comes_once_from_one_of_several_holders():
    written, _, sent, _, _ = simulate({b"a": "honest", b"b": "honest"}, have=range(10))
    assert sorted(written) == list(range(10, len(CHUNKS)))
    assert sent.total() == len(written)
    assert min(sent[b"a"], sent[b"b"]) > 0


def test_a_slow_link_is_not_filled():
    assert simulate({b"a": "honest"}, chunk_ms=200)[4] <= 3 * 200


def test_one_lost_packet_does_not_close_the_window():
    line = fetching._FlowControl()
    for _ in range(fetching.WINDOW_CHUNKS_MAX):
        line.note_delay(0, 120)
    for _ in range(fetching.WINDOW_CHUNKS_MAX):
        line.note_delay(120, 700)
    assert fetching.WINDOW_CHUNKS_MAX / 2 < line.window < fetching.WINDOW_CHUNKS_MAX


def test_a_fetch_waits_for_a_member_that_is_getting_the_file():
    assert len(simulate({b"a": "late"})[0]) == len(CHUNKS)


@pytest.mark.parametrize(("kind", "why"), [("lacks", "none of the 1"), ("lies", "not the file's")])
def test_a_fetch_without_an_honest_holder_ends(kind, why):
    assert why in simulate({b"a": kind})[1][-1].reason


def test_a_holder_that_is_added_late_has_time_to_answer():
    core, late_ms = fetching.Fetches(), fetching.SEARCH_MS_MAX - 1
    core.begin(FILE, (), 0)
    core.add_holders(FILE, [b"silent"], 0, is_patient=False)
    core.add_holders(FILE, [b"buyer"], late_ms, is_patient=True)
    core.on_timer(late_ms + 100)
    assert len(core) == 1
    assert isinstance(core.on_timer(late_ms + fetching.SEARCH_MS_MAX)[0], fetching.FileFetchFailed)


def test_a_new_member_changes_the_order_of_no_others():
    members = [bytes([n]) * 32 for n in range(7)]
    ranked = rank_holders(FILE.root, members)
    assert rank_holders(FILE.root, members[1:]) == [key for key in ranked if key != members[0]]
    assert ranked != rank_holders(bytes(32), members)


def take_turns(sends, has=lambda number, last: True):
    """Fetches 12 files from one holder that needs 2 s for a chunk, and sends one if `sends(file's
    number, time)`. Returns the time at which each file failed, by its number."""
    core, wanted, failed, held, last = fetching.Fetches(), deque(), {}, {}, 0
    leaves = hash_chunks(CHUNKS[:1])
    for number in range(12):
        tree = StateTree(leaves * (30 + number))
        held[FileRef(tree.root, (30 + number) * CHUNK_BYTES)] = number, tree

    def do(actions, now):
        for action in actions:
            match action:
                case fetching.FileFetchFailed(file):
                    failed[held[file][0]] = now
                case fetching.SendFileMessage(_, message) if not has(held[message.file][0], last):
                    do(core.on_have(b"a", FileHave(message.file, 0, True), now), now)
                case fetching.SendFileMessage(_, FileAsk(file)):
                    have = FileHave(file, file.size // CHUNK_BYTES, False)
                    do(core.on_have(b"a", have, now), now)
                case fetching.SendFileMessage(_, want) if sends(held[want.file][0], now):
                    wanted.append(want)

    for file in held:
        core.begin(file, (), 0)
        do(core.add_holders(file, [b"a"], 0, is_patient=True), 0)
    for now in range(2_000, 2_000_000, 2_000):
        if wanted:
            want = wanted.popleft()
            last, tree = held[want.file]
            chunk = FileChunk(want.file, want.index, CHUNKS[0], tree.get_path(want.index))
            do(core.on_chunk(b"a", chunk, now), now)
        do(core.on_timer(now), now)
    assert not len(core)
    return failed


def test_files_that_wait_for_their_turn_here_or_at_a_member_do_not_time_out():
    assert take_turns(lambda *_: True) == {}
    assert take_turns(lambda *_: True, lambda number, last: number <= last + 1) == {}


def test_waiting_files_fail_once_their_holder_falls_silent():
    failed = take_turns(lambda _, now: now < 100_000)
    assert sorted(failed) == list(range(1, 12))
    assert max(failed.values()) <= 110_000 + fetching.STALL_MS_MAX


def test_a_withheld_file_fails_alone():
    failed = take_turns(lambda number, _: number != 0)
    assert list(failed) == [0]
    assert failed[0] <= 2 * fetching.STALL_MS_MAX
