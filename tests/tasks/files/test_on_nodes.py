"""Files in a real network whose buyer is no member, and whose sellers serve a command."""

import random
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

import econode
from crdt.facts.tasks import FileRef
from devnet.bench.jobs.lab import open_lab
from devnet.processes import NodeProcess, stop_all
from econode.formats.file_list import LABEL, NamedFile, encode_with_files
from econode.formats.pack_format import OUTPUT, RESULT_LABEL, encode_results
from node.services.deliveries import list_output_files

pytestmark = pytest.mark.networks
MEMBERS = ("one", "two", "three")


def test_files_travel_sealed_or_plain_and_outlive_their_executor(tmp_path):
    content = random.Random(0).randbytes(70 << 20)
    (large := tmp_path / "large.bin").write_bytes(content)
    (small := tmp_path / "small.txt").write_bytes(b"a secret line\n" * 30_000)
    with open_lab(MEMBERS, tmp_path) as lab:
        lab.invite(["buyer"])
        command = ("--command", "tail -c {count} {input} > {output}", "--name", "end")
        lab.sell(MEMBERS, *command, "--param", "count=5:0..999999", "--verification", "exact")
        for name in MEMBERS:  # `sell` waits only until the founder sees the offers
            lab.wait_offer("buyer", "end", lab.peer_ids[name])
        with lab.connect("buyer") as node:
            result = node.run("end", large, params={"count": 600_000})
            assert result.files[0].name == "output.bin"
            assert node.run("end", b"plain bytes") == b"bytes"

            hidden = node.run("end", small, params={"count": 280_000}, sealed=True)
            got = node.files.get(hidden.files[0], tmp_path / "got", task=hidden.task)
            assert got.read_bytes() == b"a secret line\n" * 20_000
            for held in lab.folder.glob("*/files/*-*"):
                assert b"a secret line" not in held.read_bytes()
            for sealed in (True, False):
                named = encode_with_files([node.files.put(small, sealed=not sealed)], b"")
                with pytest.raises(econode.Refused, match="is sealed, but"):
                    node.run("end", named, sealed=sealed)
            with pytest.raises(econode.InputRejected, match="count: expected a whole number"):
                node.run("end", b"x", params={"count": "--help"})
            assert lab.count_burned() == 0

            for name in MEMBERS:
                with lab.connect(name) as member:
                    assert member.ask("GET", "/v1/files")["received_bytes"] < 1.2 * len(content)
            served = "".join(path.read_text() for path in lab.folder.glob("serve-*.log"))
            assert f"{len(content)} bytes in, 600000 bytes out" in served
            assert "the size of a file adds nothing" in served
            spare = node.files.put_bytes(b"spare", "spare")
            assert [node.files.remove(spare) for _ in range(2)] == [True, False]
            assert lab.type("buyer", "file", "remove", "--unused")["freed_bytes"] > len(content)
            lab.kill(next(name for name in MEMBERS if lab.peer_ids[name] == result.executor))
            got = node.files.get(result.files[0], tmp_path / "got", task=result.task)
            assert got.read_bytes() == content[-600_000:]


WITHHOLDS = """
from node.cli import main
from node.services.deliveries import Deliveries
async def say_done(*_):
    return True
Deliveries._hand = say_done
import node.network.replication.receipts as receipts
receipts.ANSWER_SECONDS_MAX = 0.5
main()
"""


@pytest.mark.full
def test_an_executor_that_withholds_its_files_is_not_paid(tmp_path):
    (text := tmp_path / "given.txt").write_bytes(b"a line\n" * 90_000)
    with open_lab(MEMBERS[:2], tmp_path) as lab:
        lab.invite(["honest", "cheat"])
        stop_all([lab.nodes["cheat"]])
        start = [sys.executable, "-c", WITHHOLDS, "start", "--home", str(lab.folder / "cheat")]
        lab.nodes["cheat"] = NodeProcess("cheat", start, lab.folder / "cheat.log", lab.environment)
        lab.nodes["cheat"].start()
        lab.wait_linked("cheat")
        command = ("--command", "rev {input} > {output}", "--name", "rev")
        lab.sell(["cheat"], *command, "--price", "1")
        lab.sell(["honest"], *command, "--price", "20")
        with lab.connect() as node:
            result = node.run("rev", text)
            task = node.ask("GET", f"/v1/tasks/{result.task}")
            assert (task["round"], result.executor) == (2, lab.type("honest", "id")["peer_id"])
            assert lab.count_burned() == 0
            lab.kill("honest")
            got = node.files.get(result.files[0], tmp_path / "got", task=result.task)
            assert got.read_bytes() == b"enil a\n" * 90_000


@given(st.sampled_from([b"", LABEL, RESULT_LABEL + (2).to_bytes(4)]), st.binary(), st.binary())
def test_returned_files_are_found_in_any_output(head, noise, body):
    assert len(list_output_files(head + noise)) <= len(noise)
    named = encode_with_files([NamedFile(bytes(32), 5, "a")], body)
    for output in (named, encode_results([(OUTPUT, b"-" + noise), (OUTPUT, named)])):
        assert list_output_files(output) == {FileRef(bytes(32), 5)}
