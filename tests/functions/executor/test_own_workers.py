"""An Executor starts as many local processes as its `needs` allow."""

import pytest

from econode.functions import setup


@pytest.mark.parametrize(
    ("memory", "workers"),
    [("1,5GB", 8), ("1.5 GB", 8), ("4GB", 3), ("4GiB", 2), ("500MB", 24), (2 * 10**9, 6), (0, 64)],
)
def test_memory_is_read_as_the_node_reads_it(monkeypatch, memory, workers):
    monkeypatch.setattr(setup, "count_cores", lambda: 64)
    monkeypatch.setattr(setup, "read_memory_bytes", lambda: 12 * 10**9)
    assert setup.count_own_workers({"memory": memory}) == workers


def test_an_ambiguous_size_is_refused_with_both_meanings():
    with pytest.raises(ValueError, match=r"1500 GB or 1\.5 GB"):
        setup.count_own_workers({"memory": "1,500GB"})
