"""What a command names is offered before its first run: cached models, and tox's packages."""

import os
import subprocess
import sys
import zipfile

import pytest

from econode.errors import Error
from econode.exec.pack.dependencies import Destination, pack_caches
from econode.machine.package_index import find_uv
from econode.project.wheelhouse import make_wheels
from tests.exec.installed_projects import write_files
from tests.exec.trips import Trip

SITE = ".tox/py/lib/python3.11/site-packages"


@pytest.fixture
def hub(tmp_path, monkeypatch):
    monkeypatch.setenv("HF_HUB_CACHE", f"{tmp_path}/hub")
    names = ("lab--tiny", "lab--tiny-2", "gpt2", "sentence-transformers--mini")
    write_files(tmp_path / "hub", {f"models--{x}/snapshots/1/config.json": "{}" for x in names})


def list_models(trip):
    found = (x.split(b"models--")[1] for x in trip.job.shipment.scan.included if b"config" in x)
    return sorted(x.partition(b"/")[0].decode() for x in found)


@pytest.mark.parametrize(
    ("argv", "expected"),
    [
        (["python", "x.py", "--model=lab/tiny"], ["lab--tiny"]),
        (["python", "train.py"], ["lab--tiny-2"]),
        (["python", "-m", "train", "--config=a.yaml"], ["gpt2", "lab--tiny-2"]),
        (["sh", "-c", "sh run.sh"], ["lab--tiny-2"]),
        (["embed", "mini"], ["sentence-transformers--mini"]),
        (["echo", "tiny", "other/gpt2", "lab/tiny-3"], []),
    ],
)
def test_the_first_question_offers_just_the_named_models(tmp_path, hub, argv, expected):
    script = """echo 'load("lab/tiny-2")' >train.py; echo 'model: gpt2' >a.yaml
    echo python train.py >run.sh"""
    trip = Trip(tmp_path, script)
    trip.argv = argv
    trip.screen.answer = "y"
    trip.send()
    assert list_models(trip) == expected
    assert len(trip.screen.questions) == 1


def test_a_model_goes_only_after_a_yes_and_only_while_it_is_named(tmp_path, hub):
    trip = Trip(tmp_path)
    trip.argv = ["train", "gpt2"]
    trip.send()  # as with --yes
    assert not list_models(trip)
    assert f"--include {tmp_path}/hub/models--gpt2" in trip.screen.read()
    trip.screen.answer = "y"
    trip.send()
    assert list_models(trip) == ["gpt2"]
    assert "with your cached model gpt2 (1 file, 2 bytes)" in trip.screen.read()
    trip.argv = ["train"]
    trip.send()
    assert not list_models(trip)


def install(folder, name, files, **more):
    info = f"{name}-1.0.dist-info"
    files = files | {f"{info}/{key}": text for key, text in more.items()}
    files[f"{info}/METADATA"] = f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n"
    files[f"{info}/WHEEL"] = "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    (folder / SITE).mkdir(parents=True, exist_ok=True)
    write_files(folder / SITE, files | {f"{info}/RECORD": "".join(f"{x},,\n" for x in files)})


def pack_wheels(trip, **options):
    trip.send(**options)
    environment = pack_caches(trip.job.shipment.scope, Destination(bool, bool))
    assert ("PIP_NO_INDEX" in environment.variables) == bool(environment.locations)
    return [os.path.basename(path).decode() for path in environment.locations]


def test_the_packages_of_tox_go_after_a_yes_and_only_with_tox(tmp_path):
    trip = Trip(tmp_path)
    install(trip.home, "tool", {"tool.py": ""})
    install(trip.home, "own", {"own.py": ""}, **{"direct_url.json": "{}"})
    trip.argv = ["tox", "-e", "py"]
    assert not pack_wheels(trip)
    assert "--include .tox" in trip.screen.read()
    assert pack_wheels(trip, include=".tox") == ["tool-1.0-py3-none-any.whl"]
    trip.screen.answer = "y"
    assert pack_wheels(trip) == ["tool-1.0-py3-none-any.whl"]
    assert "the installed packages in .tox (3 files" in trip.screen.read()
    trip.argv = ["pytest"]
    assert not pack_wheels(trip)
    (trip.home / ".econodeignore").write_text(".tox\n")
    assert not pack_wheels(trip, include=".tox")


def test_a_wheel_installs_elsewhere_with_its_scripts_and_present_content(tmp_path):
    files = {"tool.py": "", "../../../bin/tool": "#!/home/.tox/py/bin/python\nimport tool\n"}
    install(tmp_path, "tool", files)
    make_wheels(bytes(tmp_path / ".tox"))
    (tmp_path / SITE / "tool.py").write_text("print(42)")
    [(name, wheel)] = make_wheels(bytes(tmp_path / ".tox")).items()
    (tmp_path / name).write_bytes(wheel.read_bytes())
    uv = [find_uv(), "--quiet", "--offline", "--no-cache", "--no-config"]
    subprocess.run([*uv, "venv", "-p", sys.executable, "there"], cwd=tmp_path, check=True)
    subprocess.run([*uv, "pip", "install", "-p", "there", name], cwd=tmp_path, check=True)
    assert subprocess.check_output(tmp_path / "there/bin/tool") == b"42\n"


def test_a_record_leads_to_no_file_outside_its_environment(tmp_path):
    install(tmp_path, "tool", {"../../../../../diary": "private", "link": "", ".netrc": "x"})
    (tmp_path / SITE / "link").unlink()
    (tmp_path / SITE / "link").symlink_to(tmp_path / "diary")
    [wheel] = make_wheels(bytes(tmp_path / ".tox")).values()
    with zipfile.ZipFile(wheel) as archive:
        assert {x.partition("/")[0] for x in archive.namelist()} == {"tool-1.0.dist-info"}
    (tmp_path / "clone").mkdir()
    (tmp_path / "clone/.tox").symlink_to(tmp_path / ".tox")
    assert not make_wheels(bytes(tmp_path / "clone/.tox"))


def test_the_backend_that_no_environment_has_comes_from_the_users_index(tmp_path, monkeypatch):
    install(tmp_path / "maker", "backend", {"backend.py": ""})
    [(name, wheel)] = make_wheels(bytes(tmp_path / "maker/.tox")).items()
    (index := tmp_path / "index").mkdir()
    write_files(tmp_path, {"uv.toml": f'no-index = true\nfind-links = ["{index}"]\n'})
    monkeypatch.setenv("UV_CONFIG_FILE", f"{tmp_path}/uv.toml")
    monkeypatch.setenv("UV_CACHE_DIR", f"{tmp_path}/uv")
    monkeypatch.setenv("UV_OFFLINE", "1")
    monkeypatch.setenv("UV_FIND_LINKS", str(index))
    install(tmp_path, "tool", {"tool.py": ""})
    write_files(tmp_path, {"pyproject.toml": '[build-system]\nrequires = ["backend>=1"]\n'})
    with pytest.raises(Error, match="cannot be downloaded"):
        make_wheels(bytes(tmp_path / ".tox"))
    (index / name).write_bytes(wheel.read_bytes())
    assert name in make_wheels(bytes(tmp_path / ".tox"))
