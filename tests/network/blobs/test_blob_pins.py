"""Which blobs the log makes a node hold on to."""

import hashlib
from types import SimpleNamespace

import pytest

from crdt.facts import TaskEnded, TaskOpened
from node.network.replication.blob_pins import BlobPinner
from node.network.replication.blob_store import BlobStore
from protocols.step import BatchToStore

ME, OTHER = b"m" * 32, b"o" * 32
INPUT, RESULTS = b"i" * 300, [b"mine" * 75, b"hers" * 75]


def digest(data):
    return hashlib.sha256(data).digest()


def execute(keeper, *facts):
    keeper.on_executed(BatchToStore(b"", 1, b"", 0, (), (), (), None, facts))


def open_task(task, requester):
    return TaskOpened(task, requester, digest(b"capability"), digest(INPUT), len(INPUT), 100, 1)


@pytest.fixture
def store(tmp_path):
    """With room for three blobs, which it has."""
    store = BlobStore(tmp_path, bytes_max=900)
    for data in (INPUT, *RESULTS):
        store.put(data)
    return store


def find_left(store):
    return [store.has(digest(data)) for data in (INPUT, *RESULTS)]


def test_inputs_stay_while_their_task_is_under_way_and_own_results_longest(store):
    keeper = BlobPinner(SimpleNamespace(tasks=list), store, ME)
    execute(keeper, open_task(b"1" * 32, ME), open_task(b"2" * 32, OTHER))
    execute(keeper, TaskEnded(b"1" * 32, "settled", digest(RESULTS[0])))
    store.put(b"x" * 300)
    assert find_left(store) == [True, True, False]
    execute(keeper, TaskEnded(b"2" * 32, "settled", digest(RESULTS[1])))
    store.put(b"y" * 300)
    store.put(b"z" * 300)
    assert find_left(store) == [False, True, False]


def test_the_result_of_a_task_that_came_with_a_transferred_state_is_kept(store):
    tasks = []
    keeper = BlobPinner(SimpleNamespace(tasks=lambda: tasks), store, ME)
    tasks.append(SimpleNamespace(task=b"1" * 32, requester=ME, input=digest(INPUT), output=None))
    keeper.on_transferred(None)
    execute(keeper, TaskEnded(b"1" * 32, "settled", digest(RESULTS[0])))
    for data in (b"x" * 300, b"y" * 300):
        store.put(data)
    assert find_left(store) == [False, True, False]


async def test_results_of_earlier_runs_are_found_in_the_ledger(store):
    rows = [
        SimpleNamespace(task=bytes([n]) * 32, output=out)
        for n, out in enumerate([None, digest(RESULTS[0])])
    ]

    async def read_tasks(committee, *, count_max, after, state, requester):
        assert (committee, state, requester) == (b"c" * 32, "settled", ME)
        return [row for row in rows if after is None or row.task > after][:1]

    keeper = BlobPinner(SimpleNamespace(tasks=list), store, ME)
    await keeper.recall(SimpleNamespace(read_tasks=read_tasks), b"c" * 32)
    for data in (b"x" * 300, b"y" * 300):
        store.put(data)
    assert find_left(store) == [False, True, False]
