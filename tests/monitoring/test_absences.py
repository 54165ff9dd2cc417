"""A member that has been silent for long is named, with the command that removes it."""

from types import SimpleNamespace

import pytest

from identity.keys import PrivateKey, compute_peer_id
from node.monitoring import absences
from node.monitoring.absences import SILENT_MS, Absences
from protocols.pbft.committee import Committee

ME, NEAR, LOST, NEVER = sorted(PrivateKey(bytes([n]) * 32).public for n in range(1, 5))


def make_absences(semantics, name="main"):
    committee = Committee(b"n" * 32, b"c" * 16, 0, (ME, NEAR, LOST, NEVER), semantics=semantics)
    links = [
        SimpleNamespace(peer=NEAR, connected=True),
        SimpleNamespace(peer=LOST, connected=False),
    ]
    return Absences(
        SimpleNamespace(
            key=SimpleNamespace(public=ME),
            started_ms=0,
            transport=SimpleNamespace(links=lambda: links),
            places={committee.id: SimpleNamespace(committee=committee, name=name)},
        )
    )


@pytest.fixture
def set_time(monkeypatch):
    return lambda now_ms: monkeypatch.setattr(absences, "read_timer_ms", lambda: now_ms)


def test_silence_is_counted_from_the_last_link(set_time):
    found = make_absences(3)
    set_time(SILENT_MS // 2)
    found.note_link(LOST, False)
    assert found.list_alarms() == []
    set_time(SILENT_MS)
    (alarm,) = found.list_alarms()
    assert alarm.endswith(
        f"3 other members vote it out: econode member remove {compute_peer_id(NEVER)}"
    )
    set_time(26 * SILENT_MS)
    assert [text.partition("silent for ")[2][:4] for text in found.list_alarms()] == [
        "25 h",
        "26 h",
    ]


def test_the_command_fits_the_committee(set_time):
    set_time(SILENT_MS)
    assert make_absences(3, "work").list_alarms()[0].endswith(" --committee work")
    assert (
        "econode upgrade consent 3, then econode member remove" in make_absences(2).list_alarms()[0]
    )
