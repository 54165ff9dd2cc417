"""What a node advises while its committee lacks a quorum."""

from types import SimpleNamespace

import pytest

from identity.keys import PrivateKey
from node.monitoring.absences import SILENT_MS, Absences
from node.services.trading import _find_missing_members

ME, FOUNDER = (PrivateKey(bytes([number]) * 32) for number in (1, 2))


@pytest.mark.parametrize("silent_ms", [SILENT_MS - 1, SILENT_MS])
def test_a_new_network_is_advised_only_after_a_long_absence(silent_ms):
    node = SimpleNamespace(
        key=ME,
        main_id=b"main",
        observed_address=None,
        transport=SimpleNamespace(links=list),
        services={Absences: SimpleNamespace(count_silent_ms=lambda member: silent_ms)},
    )
    place = SimpleNamespace(
        node=node,
        id=b"main",
        committee=SimpleNamespace(members=[FOUNDER.public], n=1, q=1),
        seat=SimpleNamespace(catch_up=SimpleNamespace(list_paused=lambda now_ms: [])),
    )
    remedy = _find_missing_members(place, 0).remedy
    assert ("econode successor found" in remedy) == (silent_ms >= SILENT_MS)
