"""Commands with files: which commands are such, what buyers may set, and missing files."""

import pytest
import trio

from econode.formats.file_list import NamedFile, encode_with_files
from node.agents.work.executor import CallLimits, CapabilityExecutor, Completed, FailureReason
from node.agents.work.health import FAILURES_MAX
from node.home.capability import make_spec
from node.home.config import CapabilityConfig
from node.home.file_command import InvalidParameter, parse_command

WORDS = ("x", "-q", "{crf}", "t={title}", "if={input}", "{output}.{format}")
COMMAND = parse_command(WORDS, ["crf=23:18..35", "title=none:/.+/", "format=mp4:mp4,webm"])


@pytest.mark.parametrize(
    "words", [("jq", "{input}"), ("awk", "{print}"), ("sh", "-c", "echo ${input} ${output}")]
)
def test_other_braces_mean_what_they_meant(words):
    assert parse_command(words, []) is None


def test_a_value_stays_one_argument():
    words, source, output = COMMAND.fill(".avi", {"title": "a b; $(c)", "format": "webm"})
    assert words == ["x", "-q", "23", "t=a b; $(c)", "if=input.avi", "output.webm"]
    assert (source, output) == ("input.avi", "output.webm")


@pytest.mark.parametrize(
    "given",
    [{"crf": value} for value in ("36", "20.5", "-y", "", "20\n")]
    + [{"title": value} for value in ("-y", "/etc/a", "..", "@list", "http:x", "{folder}", "a\0")]
    + [{"format": "avi"}, {"other": "1"}],
)
def test_undeclared_values_are_refused(given):
    with pytest.raises(InvalidParameter):
        COMMAND.fill("", given)


async def test_a_missing_file_leaves_a_configured_command_on_offer(tmp_path):
    spec = make_spec(
        CapabilityConfig(name="copy", kind="command", target=("cp", "{input}", "{output}"))
    )
    executor = CapabilityExecutor([spec], CallLimits(), 1, tmp_path / "scratch")
    missing = encode_with_files([NamedFile(bytes(32), 1, "lost.bin")], b"")
    async with trio.open_nursery() as nursery:
        await nursery.start(executor.run)
        assert await executor.execute(spec.id, b"content") == Completed(b"content")
        for _ in range(FAILURES_MAX + 1):
            failed = await executor.execute(spec.id, missing)
            assert (failed.reason, failed.rejection) == (FailureReason.FILE, None)
        assert executor.health.can_run(spec.id)
        nursery.cancel_scope.cancel()
