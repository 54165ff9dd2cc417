"""Search by meaning on a real node, with a model from the hub. Skipped without the hub."""

import os
import signal
from pathlib import Path

import psutil
import pytest
from huggingface_hub import snapshot_download

import econode
from tests.system.network import run_alone, wait_until

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
FILES = ["config.json", "tokenizer.json", "model.safetensors", "1_Pooling/config.json"]
NOTES = ["The pump overheats in July", "Invoices are due on Friday", "Our dog is called Rex"]
QUESTION = "pet's name"


@pytest.fixture(scope="module")
def folder():
    try:
        return Path(snapshot_download(MODEL, allow_patterns=FILES))
    except Exception as error:  # the hub's client passes on the errors of several libraries
        pytest.skip(f"the model {MODEL} cannot be downloaded: {type(error).__name__}")


@pytest.fixture
def alone(tmp_path_factory):
    with run_alone(tmp_path_factory.mktemp("meaning")) as node:
        yield node


def test_the_encoder_gives_a_text_one_vector_in_any_batch(folder):
    from node.memory.meaning.encoder import Encoder

    encoder = Encoder(folder, False)
    together = encoder.encode(
        ["word " * 2_000, "The weather is lovely today.", "It's so sunny outside!"]
    )
    assert together[1] @ encoder.encode(["The weather is lovely today."])[0] > 0.9999
    # The similarity that the quick start of Sentence Transformers prints for this pair.
    assert together[1] @ together[2] == pytest.approx(0.666, abs=0.002)


def list_descendants(pid):
    return [each.pid for each in psutil.Process(pid).children(recursive=True)]


def test_a_model_finds_notes_by_meaning_and_its_failures_are_told(folder, alone, tmp_path):
    def model(*words):
        done = alone.econode("memory", "model", *words, "--json")
        assert done.code == 0, done.out + done.err
        return done.document

    def wait_embedded(count):
        wait_until(lambda: read_state()["embedded"] == count, f"{count} vectors")

    def read_state():
        return node.ask("GET", "/v1/memory/model")

    def find():
        return [each.text for each in memory.recall(QUESTION)]

    with econode.connect(alone.home.path) as node:
        memory = node.memory()
        ids = memory.remember_all([*NOTES, {"value": {"only": "a value"}}])
        assert (find(), model()["model"]) == ([], None)
        model(folder)
        wait_embedded(4)
        assert (find()[0], len(find())) == (NOTES[2], 3)
        assert (
            memory.recall(QUESTION)[0].similarity > 0.3 > memory.recall("shoe size")[0].similarity
        )

        for name in FILES[:3]:
            (tmp_path / name).write_text("{}")
        refused = alone.econode("memory", "model", tmp_path)
        assert (refused.code, "expected a model of the type bert" in refused.err) == (1, True)

        memory.forget(ids[2])
        assert NOTES[2] not in find()
        memory.remember("The cat answers to Tom")
        wait_embedded(4)
        mapped = {x: Path(f"/proc/{x}/maps").read_text() for x in list_descendants(alone.pid)}
        (worker,) = (pid for pid, maps in mapped.items() if "tokenizers" in maps)
        assert "numpy" not in Path(f"/proc/{alone.pid}/maps").read_text()
        os.kill(worker, signal.SIGKILL)
        assert find() == []
        assert "the worker ended" in read_state()["failure"]
        assert [each.text for each in memory.recall("invoice")][:1] == [NOTES[1]]
        wait_until(lambda: find()[:1] == ["The cat answers to Tom"], "a new worker")
        assert read_state()["failure"] is None

        memory.remember_all([f"The pet's name is {n}" for n in range(120)])
        memory.remember("A parrot that we call Polly", key="bob/bird")
        wait_embedded(125)
        assert [each.key for each in memory.recall(QUESTION, key_prefix="bob/")] == ["bob/bird"]
        memory.forget([each.id for each in memory.notes() if "name" in each.text])

        assert (model("--remove")["model"], find()) == (None, [])
