"""Weights arrive together with the files that describe them, and unrelated data does not wait."""

import pytest

from tests.exec.trips import Trip, list_holds, read_tree


def write(paths, text="new"):
    return "; ".join(f"mkdir -p $(dirname {x}); echo {text} > {x}" for x in paths.split())


@pytest.mark.parametrize(
    ("waiting", "arriving"),
    [
        *(
            (f"clf/{weights} clf/config.json", "clf/loss.csv clf/train.log other/model.onnx")
            for weights in ("model.safetensors", "q4.gguf", "a.onnx", "w.npz", "w.h5", "w.npy")
        ),
        ("m/a.onnx m/a.onnx.data m/labels.csv m/config.yaml", "m/plot.png"),
        ("m/a-1-of-2.safetensors m/a-2-of-2.safetensors m/about.yaml", ""),
        ("m/model.safetensors m/tokenizer.model m/vocab.txt m/merges.txt", "m/notes.txt"),
        ("m/last.pt m/vocab.txt", "m/loss.csv"),
        ("m/model.safetensors m/modeling.py", "m/loss.csv"),
        ("m/model.safetensors m/1_Pooling/config.json", "m/eval/scores.csv"),
        ("m/onnx/model.onnx m/config.json", ""),
        ("out/model_index.json out/unet/a.safetensors out/text/tokenizer.model", "out/a.png"),
        ("model.safetensors config.json vocab.txt", "table.csv points.npz metrics.json m/a.onnx"),
        ("weights.npz config.json", "points.npz"),
        ("results/a.onnx results/plot.py", "results/a.csv results/b.npz results/1/config.json"),
        ("results/plot.py notes.md", "results/points.npz results/config.json points.npy"),
        ("models/a/model.onnx models/a/config.json", "models/b/model.onnx models/b/vocab.txt"),
    ],
)
def test_a_model_waits_whole_and_alone(tmp_path, waiting, arriving):
    trip = Trip(tmp_path)
    report = trip.run(write(f"{waiting} {arriving}"))
    assert sorted(list_holds(report)) == sorted(waiting.split())
    assert {x for x, content in read_tree(trip.home).items() if content} == set(arriving.split())
    trip.accept()
    assert read_tree(trip.home) == read_tree(trip.there)


@pytest.mark.parametrize("folder", ["clf/", ""])
@pytest.mark.parametrize("named", ["model.safetensors", "config.json"])
def test_accepting_one_file_takes_the_model_but_no_code(tmp_path, folder, named):
    model = f"{folder}model.safetensors {folder}config.json"
    trip = Trip(tmp_path, write(model, "old"))
    trip.run(write(f"{model} {folder}plot.py"))
    assert {(trip.home / x).read_text() for x in model.split()} == {"old\n"}
    assert list(list_holds(trip.accept(folder + named))) == [f"{folder}plot.py"]
    assert {(trip.home / x).read_text() for x in model.split()} == {"new\n"}


def test_checkpoints_without_a_description_are_accepted_one_by_one(tmp_path):
    trip = Trip(tmp_path)
    trip.run(write("steps/1.pt steps/2.pt"))
    assert list(list_holds(trip.accept("steps/2.pt"))) == ["steps/1.pt"]


def test_an_edit_of_the_settings_holds_even_a_trusted_partners_weights(tmp_path):
    trip = Trip(tmp_path, write("m/model.gguf m/config.json", "old"))
    trip.send()
    (trip.home / "m/config.json").write_text("mine")
    report = trip.fetch(write("m/model.gguf m/config.json"), is_trusted=True)
    assert list_holds(report) == {"m/config.json": "changed", "m/model.gguf": "set"}
    assert list(trip.accept("m").refused) == [b"m/config.json"]
    assert not trip.accept("m/config.json").held


@pytest.mark.parametrize("part", ["", "1"])
@pytest.mark.parametrize(("earlier", "waits"), [("config.json", True), ("plot.py", False)])
def test_weights_wait_for_the_settings_that_an_earlier_run_has_left(tmp_path, part, earlier, waits):
    trip = Trip(tmp_path)
    trip.run(write(earlier))
    trip.send()
    trip.job.part = part
    assert ("model.onnx" in list_holds(trip.fetch(write("model.onnx")))) == waits
