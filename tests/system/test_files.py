"""Files in a real network whose buyer is no member, and whose sellers serve a command."""

import random

import pytest

import econode
from devnet.bench.jobs.lab import open_lab
from econode.file_list import encode_with_files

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
