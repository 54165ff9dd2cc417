"""A command that listens on a port gets a hint, unless that port is one of MPI's."""

from types import SimpleNamespace

from node.exec.seller.execution import _name_first_port


async def test_the_hint_skips_the_ports_of_mpi(autojump_clock):
    polls = iter([set(), {1_024, 1_025, 40_000}, {1_025, 6_006, 8_888}])
    hints = []
    run = SimpleNamespace(record=SimpleNamespace(job=bytes(6)), warn=hints.append)
    ports = SimpleNamespace(list_listening=lambda: next(polls))
    await _name_first_port(run, SimpleNamespace(ports=ports))
    assert [hint.split()[-1] for hint in hints] == ["6006"]
