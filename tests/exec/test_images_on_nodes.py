"""An image behaves as under `docker run -v`, on a network that `up` and `join` have made."""

import os
import shutil
import tempfile
from pathlib import Path

import pytest

from tests.exec.test_on_nodes import lab, user  # noqa: F401
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.sandbox.containers.images import (
    ARCHITECTURE,
    list_parts,
    make_layer,
    make_system,
    pack_tree,
    write_layout,
    write_parts,
)
from tests.sandbox.containers.systems import require_fuse

USERS = b"root:x:0:0::/root:/bin/sh\njovyan:x:1001:100::/home/jovyan:/bin/sh\n"
FILES = {
    "etc/passwd": USERS,
    "etc/group": b"root:x:0:\nusers:x:100:\n",
    "home/jovyan/.local/lib/settings": b"filled\n",
    "home/jovyan/.cache/model": b"cached\n",
    "root/.local/lib/settings": b"filled\n",
    "root/.cache/model": b"cached\n",
}
SCRIPT = """id -un; id -u; echo $HOME; cat ~/.local/lib/settings ~/.cache/model
echo changed >~/.local/lib/settings && echo new >~/new.txt && echo run >>~/.cache/runs
cat ~/.cache/runs; grep CapEff /proc/self/status"""
NO_CAPABILITY = "CapEff:\t0000000000000000\n"


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    return pack_tree(
        make_system(tmp_path_factory.mktemp("tree"), "sh cat echo id grep ls mkdir rm chmod")
    )


def run(user, image, way, *words):  # noqa: F811
    if way == "attended":
        return user.type("exec", "-y", "--image", image, *words)
    job = user.type("exec", "-y", "--detach", "--image", image, *words)[0].strip()
    return user.type("job", "logs", "-f", job)[0], user.type("job", "fetch", job)[1]


@pytest.mark.parametrize("way", ["attended", "detached"])
@pytest.mark.parametrize(
    ("name", "uid", "home"), [("jovyan", 1001, "/home/jovyan"), ("root", 1000, "/root")]
)
def test_the_user_has_its_name_and_a_filled_home(user, programs, tmp_path, way, name, uid, home):  # noqa: F811
    image = write_layout(tmp_path / "image", programs, make_layer(*FILES.items()), User=name)
    for runs in ("run\n", "run\nrun\n"):  # the image stays as it is, and ~/.cache is kept
        out, errors = run(user, image, way, "sh", "-ec", SCRIPT)
        assert out == f"{name}\n{uid}\n{home}\nfilled\ncached\n{runs}{NO_CAPABILITY}", errors
    kept = list(user.folder.glob("econode-results/**/HOME/new.txt"))
    assert [path.read_text() for path in kept] == ["new\n"] * 2


@pytest.mark.parametrize("way", ["attended", "detached"])
def test_the_project_covers_only_its_own_path(user, programs, tmp_path, way):  # noqa: F811
    user.folder = Path(tempfile.mkdtemp(dir=Path.home().resolve()))
    try:
        top = user.folder.parts[1]
        files = {f"{top}/toolbox/tool": b"a tool\n", f"{user.folder}/hidden"[1:]: b"x"}
        image = write_layout(tmp_path / "image", programs, make_layer(*files.items()))
        script = f"cat /{top}/toolbox/tool; ls; echo 1 >made.txt"
        assert run(user, image, way, "sh", "-ec", script)[0] == "a tool\n"
        assert os.listdir(user.folder) == ["made.txt"]
    finally:
        shutil.rmtree(user.folder)


@pytest.mark.parametrize("options", [(), ("--each", "-")])
def test_only_an_images_processor_counts_against_a_seller(user, tmp_path, options):  # noqa: F811
    def refuse(image):
        return user.sh("ls {}", "--detach", "--image", image, *options, given=b"a\n", code=125)

    layer, other_layer = make_layer(("f", b"1")), make_layer(("f", b"2"))
    parts = list_parts([("a", ARCHITECTURE, [layer], {})], lambda _: other_layer)
    errors = refuse(write_parts(tmp_path / "damaged", parts))[1]
    assert ("is damaged" in errors, "no partner" in errors) == (True, False)
    errors = refuse(write_layout(tmp_path / "foreign", layer, architecture="s390x"))[1]
    assert ("is built for" in errors, "no partner" in errors) == (True, True)


def test_what_a_run_deletes_in_the_images_cache_is_back_in_the_next(user, programs, tmp_path):  # noqa: F811
    files = {f"root/.cache/{name}": b"cached\n" for name in ("file", "gone/file", "new/file")}
    image = write_layout(tmp_path / "image", programs, make_layer(*files.items()))
    script = "cd ~/.cache; rm -r file gone new; mkdir new; echo kept >new/own; ls . new"
    assert run(user, image, "attended", "sh", "-ec", script)[0] == ".:\nnew\n\nnew:\nown\n"
    script = "cd ~/.cache; cat file gone/file new/file new/own"
    assert run(user, image, "attended", "sh", "-ec", script)[0] == "cached\n" * 3 + "kept\n"


def test_the_kept_cache_hides_no_file_of_a_newer_image(user, programs, tmp_path):  # noqa: F811
    old = write_layout(tmp_path / "old", programs, make_layer(("root/.cache/m/edited", b"1\n")))
    script = "cd ~/.cache/m; echo 1 >>edited; echo 1 >added; mkdir folder; echo kept >own"
    run(user, old, "attended", "sh", "-ec", f"{script}; chmod 555 .")
    files = [(f"root/.cache/m/{name}", b"2\n") for name in ("edited", "added", "folder")]
    new = write_layout(tmp_path / "new", programs, make_layer(*files))
    script = "cd ~/.cache/m; cat edited added folder own"
    assert run(user, new, "attended", "sh", "-ec", script)[0] == "2\n" * 3 + "kept\n"


def test_a_run_starts_before_its_image_has_arrived(user, programs, tmp_path):  # noqa: F811
    require_fuse()
    layer = make_layer(("data/unread", unread := os.urandom(300_001)), ("data/read", b"read\n"))
    image = write_layout(tmp_path / "image", programs, layer, Entrypoint=["echo"])
    assert run(user, image, "attended", "cat", "/data/read")[0] == "cat /data/read\n"
    for words in (("--entrypoint", "", "cat"), ("--entrypoint", "cat")):
        assert run(user, image, "attended", *words, "/data/read")[0] == "read\n"
    stored = (user.lab.folder / "seller/commands").rglob("*")
    assert not any(unread[:100] in path.read_bytes() for path in stored if path.is_file())
