"""A value that is too large for a reply travels as a file."""

import os
from pathlib import Path

import pytest

from econode.errors import FunctionFailed
from econode.functions.calls import FunctionOutcome
from econode.functions.results.large_values import restore_value
from econode.runtime import replies
from econode.runtime.function_call import Attachments


@pytest.fixture(params=[True, False], ids=["checked", "unchecked"])
def sent(request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(replies, "INLINE_BYTES_MAX", 1_000)
    Path("plot.png").touch()
    attach = Attachments()
    head = replies.encode_head([bytes(2_000), 0.1, Path("plot.png")], attach, (), bytes)
    whole = replies.encode_reply(head, {"output": [("stdout", b"hello")]}, attach, request.param)
    return b"".join(whole), FunctionOutcome(
        b"".join(replies.store_if_large(whole, attach)), attach.files
    )


def test_the_reply_is_restored_exactly(sent):
    whole, outcome = sent
    assert len(outcome.body) < 1_000
    assert b"hello" not in outcome.files[-1].read_bytes()
    restored = restore_value(outcome)
    assert (restored.body, restored.files) == (whole, [Path("plot.png")])
    assert os.listdir() == ["plot.png"]


@pytest.mark.parametrize(("size", "why"), [(100, "no valid value"), (1 << 40, "of memory")])
def test_a_damaged_or_huge_file_is_refused(sent, size, why):
    os.truncate(sent[1].files[-1], size)
    with pytest.raises(FunctionFailed, match=why):
        restore_value(sent[1])
