"""The process that forks nodes stays right, whoever asks it and whenever."""

import os
import socket
from copy import copy

import pytest

from devnet.warm import WarmProcess


def test_an_end_is_told_to_all_who_ask_also_after_an_interrupt(tmp_path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    with open(tmp_path / "log", "wb") as log:
        good, bad = (WarmProcess([word], os.environ, log, log) for word in ("--version", "--no"))
    other_thread = copy(good)
    assert good.wait() == 0
    with monkeypatch.context() as patch:
        patch.setattr(socket.socket, "recv", interrupt)
        with pytest.raises(KeyboardInterrupt):
            other_thread.poll()
    assert (bad.wait(), other_thread.wait()) == (2, 0)
