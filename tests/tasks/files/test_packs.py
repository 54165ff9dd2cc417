"""A batch cuts its packs so that each names no more files than one task may."""

import json
from pathlib import Path

from econode.formats.file_calls import find_files
from econode.formats.file_list import FILES_MAX, NamedFile, encode_with_files
from econode.tasks.feeder import Feeder
from econode.tasks.scheduler import TaskAllowance
from tests.client.responses import OPENED


async def test_a_pack_names_at_most_the_files_of_one_task(monkeypatch):
    async def put_all(_caller, contents, _sealed):
        return [""] * len(contents)

    class Node:
        async def ask_json(self, *_, body, key):
            return {"position": 1, "tasks": list(map(json.dumps, body["tasks"])), **OPENED}

    monkeypatch.setattr("econode.tasks.feeder.put_all", put_all)
    files = [NamedFile(number.to_bytes(32), 1, "a") for number in range(151)]
    inputs = [encode_with_files([files[0], own], b"") for own in files[1:]]
    feeder, packs = Feeder(Node(), "x", inputs, bytes, {}, sealed=False, key=None), []
    while feeder.has_more:
        packs += [parcel.inputs for parcel in await feeder.advance(TaskAllowance(8, 1_000))]
    named = [{file for item in pack for file in find_files(item.data)} for pack in packs]
    assert max(map(len, named)) <= FILES_MAX
    assert sorted(item.number for pack in packs for item in pack) == list(range(150))
    assert len(packs) < 6


async def test_the_task_of_a_large_file_opens_before_the_next_file_is_copied(monkeypatch):
    async def put_all(_caller, contents, _sealed):
        return [""] * len(contents)

    async def upload(_caller, path, _sealed):
        steps.append(path.name)
        return NamedFile(bytes(32), 1 if path.name == "small" else 1 << 30, path.name)

    class Node:
        async def ask_json(self, *_, body=None, key=None):
            if body is None:
                return {"takes_files": True}
            steps.append(len(body["tasks"]))
            return {"position": 1, "tasks": list(map(json.dumps, body["tasks"])), **OPENED}

    monkeypatch.setattr("econode.tasks.feeder.put_all", put_all)
    monkeypatch.setattr("econode.client.files.upload", upload)
    steps, paths = [], map(Path, ["large", "large", "small", "small"])
    feeder = Feeder(Node(), "x", paths, bytes, {}, sealed=False, key=None)
    while feeder.has_more:
        await feeder.advance(TaskAllowance(8))
    assert steps == ["large", 1, "large", 1, "small", "small", 2]
