"""A buyer who captures an environment, and a seller who runs shell commands in it."""

import json
import os
import subprocess
import threading
import venv
import zipfile
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import trio

from econode.exec.environments.capturing import capture
from econode.machine.package_index import PYTHON, find_uv
from node.agents.work.executor import CapabilityExecutor
from node.agents.work.limits import CallLimits
from node.exec.environments.building import Builder
from node.home.config import Config
from node.home.config_sharing import SharingConfig
from node.machine.priority import NORMAL
from node.sandbox.containers.container import open_container
from node.sandbox.containers.spec import SYSTEM_PATH, Spec
from tests.functions.native.wheels import write_wheel


class Buyer:
    def __init__(self, folder, index):
        self.folder, self.index = folder, index
        self.prefix = folder / ".venv"
        self.site = self.prefix / f"lib/python{PYTHON}/site-packages"
        self.variables = {"PATH": SYSTEM_PATH, "VIRTUAL_ENV": str(self.prefix)}
        self.warnings = []
        venv.create(self.prefix, symlinks=True)

    def install(self, name, version="1", files=None, options=()):
        """Publish and install a package whose script prints its version."""
        script = f"[console_scripts]\n{name} = {name}:main\n"
        files = files or {f"{name}.py": f"def main(): print({version!r})"}
        files[f"{name}-{version}.dist-info/entry_points.txt"] = script
        wheel = write_wheel(self.index, name, version, files)
        command = [find_uv(), "pip", "install", "-q", "--no-index", "-f", self.index, *options]
        subprocess.run([*command, "-p", self.prefix, f"{name}=={version}"], check=True)
        return wheel

    def unpack(self, name, version, files=None, tag="py3-none-any"):
        """Install a package for any platform, without publishing it."""
        with zipfile.ZipFile(write_wheel(self.prefix, name, version, files, tag=tag)) as wheel:
            wheel.extractall(self.site)

    def install_editable(self, name, source):
        self.install(name, files={f"{name}.pth": str(source)}).unlink()
        origin = {"url": source.as_uri(), "dir_info": {"editable": True}}
        (self.site / f"{name}-1.dist-info/direct_url.json").write_text(json.dumps(origin))

    def capture(self, program="python", **options):
        def warn(text):
            self.warnings.append(str(text))

        description, self.carried = capture(
            str(self.folder), self.variables, program, warn, **options
        )
        return description


class Seller:
    def __init__(self, home, path, quota, config):
        self.home, self.path, self.copy = home, str(path), home / "copy"
        self.copy.mkdir(parents=True, exist_ok=True)
        self.builder = Builder(
            CapabilityExecutor([], CallLimits(), 1, home / "x", home, quota), home, config
        )
        self.reports = []
        self.has_index = False

    def hold(self, description):
        def report(text, *_):
            self.reports.append(text)

        return self.builder.hold(description, b"a" * 32, self.path, report, report, self.has_index)

    async def run(self, description, script, tools=b""):
        """The lines that a shell script prints in the environment."""
        async with self.hold(description) as prepared, self.hold(tools) as brought:
            environment = prepared.add_tools(brought)
            spec = Spec(
                argv=["sh", "-ec", script],
                folder=self.copy,
                path=self.path,
                scratch=self.home / "scratch",
                cores=1,
                memory_bytes=1 << 30,
                disk_bytes=1 << 30,
                limits=CallLimits(),
                priority=NORMAL,
                mounts=environment.mounts,
                variables=environment.variables,
            )
            with (self.home / "output").open("w+") as file:
                async with open_container(spec, *[file.fileno()] * 3) as container:
                    await container.wait(trio.current_time)
        return (self.home / "output").read_text().splitlines()


@asynccontextmanager
async def selling(buyer, quota=1 << 30, **sharing):
    """A seller with a strict umask, as a service may have."""
    seller = Seller(
        buyer.folder.with_name("home"),
        buyer.folder,
        quota,
        Config(sharing=SharingConfig(**sharing)),
    )
    umask = os.umask(0o077)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(seller.builder.run)
            yield seller
            nursery.cancel_scope.cancel()
    finally:
        os.umask(umask)


class _PrivateFiles(SimpleHTTPRequestHandler):
    def send_head(self):
        if self.headers["Authorization"] != "Basic dTpw":
            return self.send_error(401)
        return super().send_head()


@contextmanager
def serve_privately(folder):
    """Serve a folder to the user `u` with the password `p`. Yields the host and its port."""
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(_PrivateFiles, directory=folder)) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
