"""Makes small images from this machine's programs, as trees and in the formats of engines."""

import gzip
import hashlib
import io
import json
import re
import shutil
import subprocess
import sysconfig
import tarfile
from pathlib import Path

from econode.exec.formats.container_paths import is_system_path
from econode.machine.platforms import MACHINE
from tests.sandbox.containers.running import PYTHON

PROGRAMS = "sh cat echo head ls ln mv chmod setsid sleep true stty tty"
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[MACHINE]


def make_system(top, programs=PROGRAMS):
    """A tree with these programs, and the libraries that they and the tests' Python need."""
    files = {f"/bin/{x}": shutil.which(x, path="/usr/bin:/bin") for x in programs.split()}
    modules = Path(sysconfig.get_config_var("DESTSHARED")).glob("_ctypes.*")
    listing = subprocess.check_output(["ldd", PYTHON, *modules, *files.values()], text=True)
    files |= {x: x for x in re.findall(r"(/\S+) \(0x", listing) if is_system_path(x)}
    libc = Path(next(x for x in files if "/libc.so" in x))
    files |= {x: x for x in map(libc.with_name, ("libgcc_s.so.1", "librt.so.1")) if x.exists()}
    if is_system_path(PYTHON):
        files[PYTHON] = PYTHON
        shutil.copytree(library := sysconfig.get_path("stdlib"), f"{top}{library}")
    for path, source in files.items():
        Path(f"{top}{path}").parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, f"{top}{path}")
    for name in ("etc", "usr/src"):
        (top / name).mkdir(parents=True, exist_ok=True)
    top.chmod(0o755)
    return top


def make_layer(*members):
    """A member is a name and bytes, or a name and the fields of its header."""
    with tarfile.open(fileobj=(data := io.BytesIO()), mode="w") as tar:
        for name, value in members:
            header = tarfile.TarInfo(name)
            fields = value if isinstance(value, dict) else {"size": len(value)}
            for key, field in fields.items():
                setattr(header, key, field)
            tar.addfile(header, None if isinstance(value, dict) else io.BytesIO(value))
    return data.getvalue()


def link(target):
    return {"type": tarfile.SYMTYPE, "linkname": target}


def pack_tree(top):
    with tarfile.open(fileobj=(data := io.BytesIO()), mode="w") as tar:
        tar.add(top, ".")
    return data.getvalue()


def _digest(data):
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def list_parts(images, compress=lambda data: gzip.compress(data, 1, mtime=0)):
    """The files of an OCI layout. Each image is a tag, an architecture, layers and settings."""
    parts = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}

    def add(value, kind):
        data = value if isinstance(value, bytes) else json.dumps(value).encode()
        parts["blobs/" + _digest(data).replace(":", "/")] = data
        kind = f"application/vnd.oci.image.{kind}"
        return {"digest": _digest(data), "size": len(data), "mediaType": kind}

    manifests = []
    for tag, architecture, layers, settings in images:
        tree = {"type": "layers", "diff_ids": list(map(_digest, layers))}
        config = {"os": "linux", "architecture": architecture, "config": settings, "rootfs": tree}
        manifest = {"schemaVersion": 2, "config": add(config, "config.v1+json")}
        manifest["layers"] = [add(compress(x), "layer.v1.tar+gzip") for x in layers]
        notes = {"org.opencontainers.image.ref.name": tag}
        manifests.append(add(manifest, "manifest.v1+json") | {"annotations": notes})
    return parts | {"index.json": json.dumps({"schemaVersion": 2, "manifests": manifests}).encode()}


def write_parts(folder, parts):
    for name, data in parts.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)
    return str(folder)


def write_layout(folder, *layers, architecture=ARCHITECTURE, **settings):
    return write_parts(folder, list_parts([("latest", architecture, layers, settings)]))
