"""Packages that a workspace installs, on a network that `up` and `join` have made."""

import ensurepip
import json
import os
import shutil
import subprocess
import sysconfig
import venv
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from devnet.bench.jobs.lab import Lab
from devnet.conda_channel import publish
from econode.machine.package_index import find_uv
from econode.workspace import Workspace
from tests.exec.test_agent_workspaces_on_nodes import REPOSITORY, follow_advice
from tests.exec.test_interfaces_on_nodes import _as_the_user, call, connect_agent  # noqa: F401
from tests.exec.test_on_nodes import user  # noqa: F401
from tests.exec.test_workspaces_on_nodes import sh
from tests.exec.trips import shell
from tests.functions.native.wheels import write_wheel
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.waiting import wait_until

# ruff: noqa: F811 (the fixture `user`)
INSTALLERS = {
    "pip": ("python pip.whl/pip install --no-index", "python pip.whl/pip uninstall -y"),
    "uv": ("{uv} pip install --offline --no-index", "{uv} pip uninstall"),
}
SHOW = "for x in old gone new; do $x 2>/dev/null || command -v $x || echo none; done | xargs"
UNTOUCHED = "1.0 1.0 none\n"


def write_package(folder, name, version):
    """A package whose console script prints its version."""
    files = {
        f"{name}/__init__.py": "",
        f"{name}/inner/__init__.py": f"def main(): print({version!r})\n",
        f"{name}-{version}.dist-info/entry_points.txt": (
            f"[console_scripts]\n{name} = {name}.inner:main\n"
        ),
    }
    return write_wheel(folder, name, version, files)


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    index = tmp_path_factory.mktemp("index")
    for name in ("old", "gone"):
        write_package(index, name, "1.0")
    settings = index / "uv.toml"
    settings.write_text(f'offline = true\nno-index = true\nfind-links = ["{index}"]\n')
    variables = {"ECONODE_AGENT_WORKERS": "4", "ECONODE_AGENT_CORES": "4"}
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith(("UV_", "PIP_"))]:
            patch.delenv(name)
        patch.setenv("UV_CONFIG_FILE", str(settings))
        patch.setenv("UV_CACHE_DIR", str(tmp_path_factory.mktemp("uv")))
        patch.setenv("CONDA_CHANNEL_ALIAS", index.as_uri())
        with closing(Lab(tmp_path_factory.mktemp("pair"), ["buyer", "seller"], variables)) as lab:
            lab.pair()
            venv.create(home := lab.folder / "environment", symlinks=True)
            install = [find_uv(), "pip", "install", "--no-cache", "--python", home, "old", "gone"]
            subprocess.run(install, check=True, cwd=index)
            lab.index = index
            yield lab


@pytest.fixture(autouse=True)
def _use_the_local_index(user):
    user.variables |= {name: os.environ[name] for name in ("UV_CONFIG_FILE", "UV_CACHE_DIR")}


def copy_pip(folder):
    places = Path(ensurepip.__file__).parent / "_bundled", sysconfig.get_config_var("WHEEL_PKG_DIR")
    wheels = [x for place in filter(None, places) for x in Path(place).glob("pip-*.whl")]
    assert wheels, "this Python has no wheel of pip; install python3-venv"
    shutil.copy(wheels[0], folder / "pip.whl")


def list_versions(*folders):
    """Any change of a file, or of its owner or mode, changes its time here."""
    return {path: path.lstat().st_ctime_ns for folder in folders for path in folder.rglob("*")}


def run(space, line):
    done = sh(space, line)
    assert done.returncode == 0, done.stderr
    assert (done.summary.arrived, done.summary.held) == ([], {})
    return done.stdout


@pytest.mark.parametrize("installer", INSTALLERS)
def test_packages_last_in_their_workspace_and_nowhere_else(lab, user, installer):
    uv = os.path.realpath(find_uv())
    install, uninstall = (line.format(uv=uv) for line in INSTALLERS[installer])
    if installer == "pip":
        copy_pip(user.folder)
    old, new = (write_package(user.folder, name, "2.0").name for name in ("old", "new"))
    assert user.sh(SHOW)[0] == UNTOUCHED
    seller = lab.folder / "seller"
    wait_until(lambda: list(seller.glob("native/environments/*/*/compiled")), "bytecode", 60)
    kept = lab.folder / "environment", *seller.glob("native/environments/*/*/prefix")
    before = list_versions(*kept)
    with Workspace(yes=True, cores=1, include=[uv] if installer == "uv" else []) as space:
        run(space, f"{install} {new}")
        assert run(space, SHOW) == "1.0 1.0 2.0\n"
        run(space, f"{install} --upgrade {old}")
        run(space, f"{uninstall} gone")
        assert run(space, SHOW) == "2.0 none 2.0\n"
        assert "No module named 'gone'" in sh(space, "python -c 'import gone'").stderr
        with Workspace(yes=True, cores=1) as second:
            assert run(second, SHOW) == UNTOUCHED
        assert user.sh(SHOW)[0] == UNTOUCHED
        assert "Read-only" in user.sh("touch $VIRTUAL_ENV/a", code=1)[1]
        run(space, f"{uninstall} old new")
        assert run(space, SHOW) == "none none none\n"
        assert list(seller.glob("scratch/*-layers"))
    wait_until(lambda: not list(seller.glob("scratch/*-layers")), "the layer's removal", 60)
    assert list_versions(*kept) == before


def test_an_environment_inside_the_project_never_comes_home(user, monkeypatch):
    venv.create(home := user.folder / ".venv", symlinks=True)
    monkeypatch.setenv("VIRTUAL_ENV", str(home))
    monkeypatch.setenv("PATH", f"{home}/bin:{os.defpath}")
    copy_pip(user.folder)
    wheel = write_package(user.folder, "new", "2.0").name
    before = list_versions(home)
    with Workspace(yes=True, cores=1, outputs=["."]) as space:
        run(space, f"{INSTALLERS['pip'][0]} {wheel}")
        assert run(space, ".venv/bin/new") == "2.0\n"
    assert list_versions(home) == before


def test_a_conda_environment_gets_a_layer_too(lab, user, tmp_path, monkeypatch):
    about = publish(lab.index / "conda-forge", "hello", "1", {"bin/hello": b"#!/bin/sh\necho 1\n"})
    (record := tmp_path / "conda/conda-meta/hello.json").parent.mkdir(parents=True)
    record.write_text(json.dumps(about))
    monkeypatch.delenv("VIRTUAL_ENV")
    monkeypatch.setenv("CONDA_PREFIX", str(tmp_path / "conda"))
    monkeypatch.setenv("PATH", f"{tmp_path}/conda/bin:{os.defpath}")
    with Workspace(yes=True, cores=1) as space:
        run(space, "cd $CONDA_PREFIX/bin && echo echo 2 >>hello && cp hello again")
        assert run(space, "hello; again") == "1\n2\n1\n2\n"
        with Workspace(yes=True, cores=1) as second:
            assert run(second, "hello; command -v again || :") == "1\n"


def test_node_modules_is_a_writable_copy(user):
    (module := user.folder / "node_modules/a/index.js").parent.mkdir(parents=True)
    module.write_text("1\n")
    (user.folder / "package.json").write_text("{}")
    with Workspace(yes=True, cores=1, include=["node_modules"]) as space:
        sh(space, "cd node_modules; echo 2 >a/index.js; cp -r a b", check=True)
        assert sh(space, "cat node_modules/*/index.js").stdout == "2\n2\n"
    assert (module.read_text(), os.listdir(module.parents[1])) == ("1\n", ["a"])


async def test_an_agent_installs_a_wheel_mends_a_test_and_commits(lab, user):
    copy_pip(user.folder)
    wheel = write_package(user.folder, "new", "1.0").name
    venv.create(user.folder / ".venv", symlinks=True)
    user.variables["PATH"] = f"{user.folder}/.venv/bin:{user.variables['PATH']}"
    (user.folder / "test_a.py").write_text("import new\nassert 6 * 9 == 42\n")
    shell(user.folder, f"echo '!.git' >.econodeignore; {REPOSITORY}")
    seller = lab.type("seller", "id")["peer_id"]
    async with connect_agent(user, "--folder", ".", "--partner", seller) as agent:
        done = await call(agent, "run_command", command="python test_a.py", workspace="new")
        assert "No module named 'new'" in done["output"]
        step = partial(call, agent, "run_command", workspace=done["workspace"])
        done = await step(command=f"{INSTALLERS['pip'][0]} {wheel} && python test_a.py")
        assert "AssertionError" in done["output"]
        mend = "sed -i s/9/7/ test_a.py && python test_a.py"
        done = await step(command=f"{mend} && git commit -am Mend")
        assert done["exit_code"] == 0
    assert "+assert 6 * 7 == 42" in follow_advice(user.folder, done["notes"])
    assert "6 * 9" in (user.folder / "test_a.py").read_text()
    user.wait_idle()
