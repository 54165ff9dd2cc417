"""A small home system, with a database of dpkg, in which a buyer's commands can be typed."""

import hashlib
import os
import re
import select
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

from econode.exec.formats.container_paths import SYSTEM_FOLDERS, is_system_path
from node.sandbox.containers.bubblewrap_path import find_bubblewrap
from tests.sandbox.containers.running import PYTHON

PROGRAMS = "sh cat env ls sleep true false setsid nice"
TOKEN = "ghp_" + "a1B2c3D4e5F6g7H8i9J0k1L2m3N4o5P6q7R8"


class HomeSystem:
    """`top` holds the /usr, /etc and /var that `wrap` shows to a command."""

    def __init__(self, top):
        self.top = top
        programs = [shutil.which(x, path="/usr/bin:/bin") for x in PROGRAMS.split()]
        programs += filter(is_system_path, [find_bubblewrap()])  # for a check at home
        modules = Path(sysconfig.get_config_var("DESTSHARED")).glob("*.so")
        listing = subprocess.check_output(["ldd", PYTHON, *modules, *programs], text=True)
        paths = {*programs, *filter(is_system_path, re.findall(r"(/\S+) \(0x", listing))}
        libc = Path(next(x for x in paths if "/libc.so" in x))
        for name in ("gcc_s.so.1", "rt.so.1", "pthread.so.0", "dl.so.2", "stdc++.so.6"):
            paths |= {str(x) for x in [libc.with_name(f"lib{name}")] if x.exists()}
        if is_system_path(PYTHON):
            paths |= {PYTHON, "/usr/bin/python3"}
            library = sysconfig.get_path("stdlib")
            unused = shutil.ignore_patterns("test", "config-*", "sitecustomize.py")
            shutil.copytree(library, f"{top}{library}", ignore=unused)
        for path in paths:
            copy = Path(f"{top}{os.path.realpath(os.path.dirname(path))}", os.path.basename(path))
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, copy)
        (top / "usr/local").mkdir()
        owned = (f"/{path.relative_to(top)}\n" for path in top.rglob("*"))
        self.write("/var/lib/dpkg/info/base.list", "".join(owned))
        self.write("/var/lib/dpkg/status", "Package: base\nConffiles:\n")
        self.add_setting("/etc/tool.conf", "colour = blue\n")

    def locate(self, path):
        return Path(f"{self.top}{path}")

    def write(self, path, text, mode=0o644):
        self.locate(path).parent.mkdir(parents=True, exist_ok=True)
        self.locate(path).write_text(text)
        self.locate(path).chmod(mode)

    def add_setting(self, path, text):
        self.write(path, text)
        with self.locate("/var/lib/dpkg/status").open("a") as status:
            status.write(f" {path} {hashlib.md5(text.encode()).hexdigest()}\n")

    def wrap(self, *command):
        options = ["--dev-bind", "/", "/", "--die-with-parent"]
        for folder in ("/etc", "/var", *(x for x in SYSTEM_FOLDERS if not os.path.islink(x))):
            if os.path.isdir(folder):
                self.locate(folder).mkdir(exist_ok=True)
                options += ["--ro-bind", self.locate(folder), folder]
        for prefix in {sys.prefix, sys.base_prefix} - {"/usr"}:
            if is_system_path(prefix):
                self.locate(prefix).mkdir(parents=True, exist_ok=True)
                options += ["--ro-bind", prefix, prefix]
        return [find_bubblewrap(), *options, *command]


def converse(command, answers, **options):
    """Run a command on a terminal, and answer its questions. Returns the exit code and the text."""
    outer, inner = os.openpty()
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), inner)
    text = b""
    with subprocess.Popen(["setsid", "-cw", *command], **streams, **options) as process:
        os.close(inner)
        answered = 0
        try:
            while select.select([outer], [], [], 120)[0] and (more := os.read(outer, 65_536)):
                text += more
                if text.count(b"[y/N]") > answered:
                    assert answered < len(answers), text.decode()
                    os.write(outer, f"{answers[answered]}\n".encode())
                    answered += 1
        except OSError:  # the terminal has closed
            pass
        finally:
            os.close(outer)
    assert answered == len(answers), text.decode()
    return process.returncode, text.decode()
