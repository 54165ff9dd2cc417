"""Finds the image that a user has named: an OCI layout, an archive, or one of Docker or Podman."""

import io
import os
import posixpath
import re
import shutil
import subprocess
import tempfile
from abc import ABC, abstractmethod
from contextlib import suppress
from pathlib import Path
from typing import cast

from econode.exec.folders.chunking import make_stamp
from econode.exec.images.indexes import Locate, choose_image
from econode.exec.images.unpacking import Archive, BadImage, Blob, Budget, explain_damage
from econode.project.image_files import is_sif
from econode.text.wording import flag

_ENGINES = ("docker", "podman")
_ENGINE_SECONDS = 60
_LOOKS_LIKE_PATH = re.compile(r"^[./~]|\.(tar|tgz|gz|zst|sif)(:|$)")
_SIF_REMEDY = (
    "name the Docker image that it was built from; or convert it by `apptainer build --sandbox"
    " tree FILE` and `tar -C tree -c . | docker import - NAME`, and give its variables by "
    + flag("--env")
)


class ImageSource(ABC):
    """`name` is common to all versions of an image, and `version` changes with its content."""

    name: str
    version: str
    tag: str = ""
    stored_bytes: int | None = None
    """The size of an archive, which bounds what all its layers may unpack to."""
    least_bytes = 0
    """About the least that the image unpacks to, as far as that is known without reading it."""

    @abstractmethod
    def open(self, scratch: Path) -> Locate:
        """Make the image's parts readable. Raises BadImage or OSError."""


class _Layout(ImageSource):
    def __init__(self, path: str, tag: str) -> None:
        self._folder = Path(path)
        self.name = f"{path}:{tag}".removesuffix(":")
        self.version = repr(make_stamp((self._folder / "index.json").stat()))
        self.tag = tag
        with suppress(BadImage):  # reading the image reports that
            layers = choose_image(self._locate, tag, "").layers
            self.least_bytes = sum(layer.blob.size for layer in set(layers))

    def _locate(self, name: str) -> Blob | None:
        return Blob(path, path.stat().st_size) if (path := self._folder / name).is_file() else None

    def open(self, scratch: Path) -> Locate:
        return self._locate


class _ArchiveFile(ImageSource):
    def __init__(self, path: str, tag: str) -> None:
        self._path = path
        self.name = f"{path}:{tag}".removesuffix(":")
        status = os.stat(path)
        self.version = repr(make_stamp(status))
        self.tag = tag
        self.stored_bytes = self.least_bytes = status.st_size
        with open(path, "rb") as file:
            if is_sif(file.read(64)):
                raise BadImage("it is a SIF file, which Econode does not read", _SIF_REMEDY)

    def open(self, scratch: Path) -> Locate:
        with open(self._path, "rb") as file:
            return extract_parts(file, scratch, Budget(self.stored_bytes), Path(self._path))


class _EngineImage(ImageSource):
    def __init__(self, engine: str, name: str, image_id: str, size: int) -> None:
        self.least_bytes = size
        self._engine = engine
        self.name = name
        self.version = image_id

    def open(self, scratch: Path) -> Locate:
        command = [self._engine, "save", self.version]
        with (
            tempfile.TemporaryFile() as errors,
            subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors
            ) as process,
        ):
            try:
                return extract_parts(cast(io.BufferedReader, process.stdout), scratch, Budget(None))
            except BadImage:
                process.kill()
                if process.wait() <= 0:
                    raise
                errors.seek(0)
                detail = f"`{self._engine} save` has failed: {_read_last_line(errors.read())}"
                raise BadImage(detail, "") from None


def extract_parts(
    file: io.BufferedReader, scratch: Path, budget: Budget, origin: Path | None = None
) -> Locate:
    """Write an archive's files into `scratch`, under numbers. Raises BadImage or OSError.

    Those of a plain archive are read in place, if its `origin` is known.
    """
    blobs: dict[str, Blob] = {}
    links: dict[str, str] = {}
    archive = Archive(file, budget, may_seek=origin is not None)
    with explain_damage():
        for number, (member, content) in enumerate(archive.list_members()):
            name = posixpath.normpath(member.name)
            if content is not None and origin and archive.skips and not member.issparse():
                blobs[name] = Blob(origin, member.size, member.offset_data)
            elif content is not None:
                blobs[name] = Blob(scratch / str(number), member.size)
                with blobs[name].path.open("wb") as copy:
                    shutil.copyfileobj(content, copy)
            elif member.issym():  # Docker links a layer that occurs twice
                target = posixpath.join(posixpath.dirname(name), member.linkname)
                links[name] = posixpath.normpath(target)
    return lambda name: blobs.get(links.get(name, name))


def find_source(typed: str) -> ImageSource:
    """Raises BadImage or OSError."""
    text = os.path.expanduser(typed)
    is_path = bool(_LOOKS_LIKE_PATH.search(typed))
    for path, _, tag in ((text, "", ""), text.partition(":"), text.rpartition(":")):
        if path and os.path.isfile(f"{path}/index.json") and os.path.isdir(f"{path}/blobs"):
            return _Layout(os.path.realpath(path), tag)
        if is_path and os.path.isfile(path):
            return _ArchiveFile(os.path.realpath(path), tag)
    if is_path:
        raise BadImage("it is neither an archive nor a folder with index.json", "check the path")
    return _ask_engines(typed)


def _ask_engines(name: str) -> ImageSource:
    engines = list(filter(shutil.which, _ENGINES))
    if not engines:
        remedy = "name an OCI layout, or an archive from `docker save`"
        raise BadImage("this machine has neither Docker nor Podman", remedy)
    reasons = []
    for engine in engines:
        try:
            done = subprocess.run(
                [engine, "image", "inspect", "--format", "{{.Id}} {{.Size}}", "--", name],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=_ENGINE_SECONDS,
            )
        except subprocess.TimeoutExpired:
            reasons.append(f"{engine} does not answer")
            continue
        if found := re.fullmatch(rb"(?:sha256:)?([0-9a-f]{64})\s*(\d*)\s*", done.stdout):
            return _EngineImage(engine, name, found[1].decode(), int(found[2] or 0))
        reasons.append(f"{engine} says: {_read_last_line(done.stderr)}")
    remedy = (
        f"Econode pulls nothing, so first get it by `{engines[0]} pull` or `{engines[0]} build`"
    )
    raise BadImage("; ".join(reasons), remedy)


def _read_last_line(output: bytes) -> str:
    return output.decode(errors="replace").strip().rpartition("\n")[2][:300]
