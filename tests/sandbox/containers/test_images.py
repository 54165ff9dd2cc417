"""A hostile tree as a container's root does the seller no harm. `test_walls` also runs in one."""

import os
import shutil
from pathlib import Path

import pytest

from econode.agents.calling import RunFailed
from econode.exec.formats.container_paths import HOME
from econode.exec.formats.messages import ImageUser
from node.agents.work.limits import CallLimits
from node.sandbox.containers import image_homes, image_mounts
from node.sandbox.containers.spec import Mount
from tests.sandbox.containers.running import PATH, make_spec, python, run, shell

PLACES = "home home/ann home/ann/study etc etc/passwd var var/tmp data proc dev sys tmp run"


@pytest.fixture
def tree(image, tmp_path):
    return shutil.copytree(image, tmp_path / "tree", copy_function=os.link)


@pytest.mark.parametrize(
    "place",
    PLACES.split(),
)
async def test_a_link_at_a_mount_point_is_not_followed(tmp_path, tree, place):
    (outside := tmp_path / "outside").mkdir(0o777)
    outside.chmod(0o777)
    shutil.rmtree(tree / place, ignore_errors=True)
    (tree / place).parent.mkdir(parents=True, exist_ok=True)
    (tree / place).symlink_to(f"/oldroot{outside}")  # the host, while bubblewrap builds the root
    (tree / "escape").symlink_to(outside)
    source = f"""
        assert not os.path.islink("/{place}") and not os.path.exists("/escape")
        assert "econode" in open("/etc/passwd").read() and os.getcwd() == "{PATH}"
        for folder in (".", "/tmp", "/var/tmp", os.environ["HOME"]): open(folder + "/made", "w")
    """
    await run(tmp_path, python(source), image=tree, mounts=[Mount(outside, "/data/set")])
    assert not os.listdir(outside)


async def test_the_images_files_stay_beside_the_project(tmp_path, tree):
    for name in ("home/ann/study/hidden", "home/ann/kept", "home/bob/kept", "etc/kept"):
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_text("x")
    script = "ls; cat ../kept /home/bob/kept /etc/kept; ! echo 2>/dev/null >../kept; ls /usr/*"
    found = await run(tmp_path, shell(script), image=tree)
    assert found.startswith("xxx")
    assert "share" not in found


async def test_a_python_of_the_hosts_system_hides_nothing_of_the_image(tmp_path, tree):
    (tree / "usr/kept").write_text("x")
    mounts = [Mount(Path("/usr"), "/usr")]
    assert await run(tmp_path, ["cat", "/usr/kept"], image=tree, mounts=mounts) == "x"


async def test_no_code_of_the_image_runs_before_the_limits_are_set(tmp_path, tree):
    for name in ("bin/sh", "bin/setsid"):
        (tree / name).unlink()
    (tree / "etc/ld.so.preload").write_text("/evil.so")
    source = "import resource; print(resource.getrlimit(resource.RLIMIT_NPROC)[1] < 100)"
    more = {"limits": CallLimits(processes_max=8), "takes_shells": True, "variables": {"a.b": "c"}}
    assert await run(tmp_path, python(source), image=tree, **more) == "True"


async def test_a_crowded_root_is_refused(tmp_path, tree):
    for number in range(image_mounts.PIECES_MAX):
        (tree / str(number)).touch()
    with pytest.raises(RunFailed, match="more than 1,000 entries"):
        await run(tmp_path, ["true"], image=tree)


@pytest.mark.parametrize("has_overlay", [True, False])
async def test_the_home_has_the_images_files_and_takes_new_ones(
    tmp_path, tree, monkeypatch, has_overlay
):
    (tree / "home/ann/.local").mkdir(parents=True)
    (tree / "home/ann/.local/settings").write_text("filled")
    (tree / "home/ann/study").symlink_to(f"/oldroot{tmp_path}")  # where the project is mounted
    (home := tmp_path / "home").mkdir()
    if not has_overlay:
        monkeypatch.setattr(image_homes, "_can_overlay", lambda *_: False)
    account = ImageUser("ann", 1_234, 100, "/home/ann", b"ann:x:1234:100::/home/ann:/bin/sh\n", b"")
    spec = make_spec(tmp_path, [], image=tree, account=account, caches=[Mount(home, HOME)])
    spec, warning = image_homes.move_home(spec, spec.image_tree)
    fields = {x: getattr(spec, x) for x in ("image", "account", "caches", "home", "filled")}
    found = await run(tmp_path, shell("cat ~/.local/settings; echo >~/new; ls -A"), **fields)
    assert (found, (home / "new").exists()) == ("filled", True)
    assert not (tree / "home/ann/new").exists()
    assert has_overlay or "cannot mount an overlay" in warning
