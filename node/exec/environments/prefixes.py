"""Writes the files that turn installed wheels into a buyer's virtual environment."""

import os
import re
import shlex
import shutil
from pathlib import Path

from econode.exec.environments.description import Description
from node.exec.environments.pythons import get_container_path
from node.sandbox import folders
from node.sandbox.packages.interpreters import Interpreter

_SHEBANG = re.compile(rb"#!/bin/sh\n'''exec' .*\n' '''\n|#!.*python[0-9.]*\n")
"""Matches `#!/path/to/python3`, or the three-line shell form that is used for other paths."""
_PLAIN_PATH = re.compile(r"[!-~]{1,120}")
"""Matches a path that fits into a shebang: short, ASCII and without spaces."""
_WORLD_READABLE = 0o004
_OWNER_EXECUTABLE = 0o100


def write_scripts(target: Path, packages: Path, description: Description) -> None:
    """Fill the folder `target` with the programs of wheels and of editable packages."""
    target.mkdir(parents=True)
    python = f"{description.prefix}/bin/python"
    shebang = f"#!{python}\n"
    if not _PLAIN_PATH.fullmatch(python):
        shebang = f"#!/bin/sh\n'''exec' {shlex.quote(python)} \"$0\" \"$@\"\n' '''\n"
    for name, text in description.scripts.items():
        data = text.encode()
        if old_shebang := _SHEBANG.match(data):
            data = shebang.encode() + data[old_shebang.end() :]
        (target / name).write_bytes(data)
        (target / name).chmod(0o755)
    for source in packages.glob("bin/*"):
        if source.is_file() and not (target / source.name).exists():
            _copy_program(source, target / source.name, shebang)


def _copy_program(source: Path, target: Path, shebang: str) -> None:
    with source.open("rb") as file:
        old_shebang = _SHEBANG.match(file.read(4_096))
        if old_shebang is None:
            folders.link(source, target)
        else:
            file.seek(old_shebang.end())
            with target.open("xb") as copy:
                copy.write(shebang.encode())
                shutil.copyfileobj(file, copy)
    target.chmod(0o755)


def make_readable(root: Path) -> None:
    """Let the container's user read all below `root`, whatever the node's umask is."""
    unvisited = [str(root)]
    while unvisited:
        for entry in list(os.scandir(unvisited.pop())):
            mode = entry.stat(follow_symlinks=False).st_mode
            if entry.is_dir(follow_symlinks=False):
                unvisited.append(entry.path)
            if not mode & _WORLD_READABLE and not entry.is_symlink():
                os.chmod(entry.path, 0o755 if mode & _OWNER_EXECUTABLE else 0o644)


def write_editable(target: Path, description: Description) -> None:
    """Fill a new site folder with the files of editable packages."""
    target.mkdir(parents=True)
    for name, text in description.files.items():
        (target / name).parent.mkdir(exist_ok=True)
        (target / name).write_bytes(text.encode())


def write_virtualenv(root: Path, description: Description, python: Interpreter) -> None:
    """Complete the virtual environment at `root`, which has its packages and scripts."""
    executable = Path(description.interpreter or get_container_path(python))
    patch = description.patch if description.interpreter else python.patch
    sees_system = "true" if description.sees_system_packages else "false"
    site = f"lib/python{python.python}/site-packages"
    packages = root / site
    (root / "pyvenv.cfg").write_text(
        f"home = {executable.parent}\ninclude-system-site-packages = {sees_system}\n"
        f"version = {python.python}.{patch}\n"
    )
    (root / "bin/activate").unlink(missing_ok=True)
    (root / "bin/activate").write_text("deactivate() { :; }\n")  # it is active from the start
    for name in ("python", "python3", f"python{python.python}"):
        (root / "bin" / name).unlink(missing_ok=True)
        (root / "bin" / name).symlink_to(executable)
    (root / "lib64").symlink_to("lib")
    # Wheels' data files, such as Jupyter's kernels, are looked up below the prefix.
    for name in (
        "share",
        "etc",
        "include",
        *(f"lib/{library.name}" for library in packages.glob("lib/*")),
    ):
        if (packages / name).exists() and not os.path.lexists(root / name):
            (root / name).symlink_to(f"{description.prefix}/{site}/{name}")
