"""A job of large files begins at once, and shows its bytes, its rate and the time left."""

from itertools import count
from types import SimpleNamespace as Fake

from hypercorn.trio import tcp_server

from node.client.unanswered import make_note
from node.commands import progress
from node.machine.large_reads import allow_large_reads
from node.tasks.commands import files, wait
from node.tasks.commands.batch import InputBatch
from tests.waiting import wait_until

MB = 1_000_000


def test_a_meter_gives_the_rate_of_each_step():
    shown = []
    meter = progress.TransferMeter(shown.append, count(0, 2).__next__)
    for what, done in (("fetching", 100), ("fetching", 120), ("saving", 500), ("saving", 500)):
        meter.tell(what, done * MB, 1_000 * MB)
    assert shown == [
        "fetching 120 of 1000 MB, 10.0 MB/s, 1m28s left",
        "saving 500 of 1000 MB, 0.0 MB/s",
    ]


def test_a_transfer_is_shown_beside_the_tasks(monkeypatch, capsys):
    monkeypatch.setattr(wait, "LINE_S", 0)
    monkeypatch.setattr(progress, "_SAMPLE_INTERVAL_S", 0)
    with wait.WaitProgress("running", 1), progress.show_transfer() as tell:
        tell("saving", 0, 50 * MB)
        tell("saving", 20 * MB, 50 * MB)
    assert "progress: 0 of 1; running; saving 20 of 50 MB" in capsys.readouterr().err


def test_bytes_that_were_sent_before_the_job_are_not_shown(monkeypatch):
    monkeypatch.setattr(files, "_POLL_S", 0.01)
    monkeypatch.setattr(progress, "_SAMPLE_INTERVAL_S", 0)
    shown, sent = [], count(900 * MB, 30 * MB)
    with files.show_sending(Fake(call=lambda *_, limit: Fake(sent_bytes=next(sent))), shown.append):
        wait_until(lambda: shown, "a line", 30)
    assert shown[0].startswith("sent 30 MB, ")


def test_a_new_batch_reads_no_file_before_its_turn(tmp_path):
    for name in ("first", "note"):
        (tmp_path / name).touch()
    batch = InputBatch([tmp_path / "first", tmp_path / "unreadable"], make_note())
    assert batch.find_submitted(None, {}) == set()
    assert batch.compute_mark(0)


def test_reads_are_large_only_during_uploads():
    usual = tcp_server.MAX_RECV
    with allow_large_reads():
        with allow_large_reads():
            pass
        assert usual < tcp_server.MAX_RECV
    assert usual == tcp_server.MAX_RECV
