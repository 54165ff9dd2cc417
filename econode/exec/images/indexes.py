"""Finds one image in an OCI layout, or in the files of an archive that `docker save` has made."""

import hashlib
import re
from collections.abc import Callable, Iterator, Sequence
from typing import Annotated, NamedTuple, TypeVar

import msgspec

from econode.exec.images.unpacking import BadImage, Blob, OtherPlatform

_T = TypeVar("_T")
Locate = Callable[[str], Blob | None]
"""Finds a regular file of the layout by its relative name."""

_DOCUMENT_BYTES_MAX = 4 << 20
_DOCUMENTS_MAX = 1_000
_MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
_NAME_ANNOTATIONS = ("org.opencontainers.image.ref.name", "io.containerd.image.name")
_Text = Annotated[str, msgspec.Meta(pattern=r"\A[^\x00]*\Z")]


class ImageSettings(msgspec.Struct, frozen=True, rename="pascal"):
    env: list[_Text] | None = None
    entrypoint: list[_Text] | None = None
    cmd: list[_Text] | None = None
    working_dir: _Text | None = None
    user: _Text | None = None


class _Layers(msgspec.Struct):
    diff_ids: list[str] | None = None


class _Configuration(msgspec.Struct):
    architecture: str = "unknown"
    os: str = "unknown"
    config: ImageSettings | None = None
    rootfs: _Layers = msgspec.field(default_factory=_Layers)


class _Descriptor(msgspec.Struct):
    digest: Annotated[str, msgspec.Meta(pattern=r"\Asha256:[0-9a-f]{64}\Z")]
    annotations: dict[str, str] | None = None

    @property
    def name(self) -> str:
        return "blobs/" + self.digest.replace(":", "/")


class _Document(msgspec.Struct):
    """An index has `manifests`. A manifest has the other two."""

    manifests: list[_Descriptor] | None = None
    config: _Descriptor | None = None
    layers: list[_Descriptor] | None = None


class _SavedImage(msgspec.Struct, rename="pascal"):
    config: str
    layers: list[str] | None = None
    repo_tags: list[str] | None = None


class _Candidate(NamedTuple):
    tags: Sequence[str]
    configuration: str
    layers: Sequence[str]


class ImageLayer(NamedTuple):
    blob: Blob
    digest: str
    """That of the uncompressed archive."""


class ChosenImage(NamedTuple):
    settings: ImageSettings
    layers: list[ImageLayer]


def choose_image(locate: Locate, tag: str, machine: str) -> ChosenImage:
    """The image for Linux on a processor; on any, if that is empty. Raises BadImage, OSError."""
    candidates = _list_candidates(locate)
    known_tags = ", ".join(sorted({name[:80] for x in candidates for name in x.tags})[:10])
    tagged = [x for x in candidates if not tag or any(_has_tag(name, tag) for name in x.tags)]
    if not tagged:
        raise BadImage(f"it has no image {tag}".strip(), f"its tags are: {known_tags or 'none'}")
    # An engine may save another platform's manifest without its configuration.
    tagged = [x for x in tagged if locate(x.configuration)] or tagged
    fitting = {}
    platforms = set()
    for name, candidate in {x.configuration: x for x in tagged}.items():
        found = _read(locate, name, _Configuration)
        processor = _MACHINES.get(found.architecture, found.architecture)
        if found.os == "linux" and machine in ("", processor):
            fitting[name] = candidate, found
        elif found.os != "unknown":  # attestations have no system
            platforms.add(f"{found.os[:20]} on {processor[:20]}")
    if not fitting:
        platform = next((x for x in _MACHINES if _MACHINES[x] == machine), machine or "amd64")
        raise OtherPlatform(
            f"it is built for {', '.join(sorted(platforms)[:10]) or 'no known system'},"
            f" and not for Linux on {machine or 'any processor'}",
            f"build or pull it with --platform linux/{platform}",
        )
    if len({tuple(candidate.tags) for candidate, _ in fitting.values()}) > 1:
        raise BadImage("it holds several images", f"write PATH:TAG. Its tags are: {known_tags}")
    candidate, found = next(iter(fitting.values()))
    digests = found.rootfs.diff_ids or []
    if len(digests) != len(candidate.layers):
        raise BadImage(f"expected {len(digests)} layers, got {len(candidate.layers)}")
    layers = [
        ImageLayer(_require(locate, x), y) for x, y in zip(candidate.layers, digests, strict=True)
    ]
    return ChosenImage(found.config or ImageSettings(), layers)


def _has_tag(name: str, tag: str) -> bool:
    return name == tag or name.endswith((f":{tag}", f"/{tag}"))


def _list_candidates(locate: Locate) -> list[_Candidate]:
    if locate("index.json"):
        # Some versions of Docker save an empty index, beside a list that is right.
        if (indexed := list(_walk_index(locate))) or not locate("manifest.json"):
            return indexed
    elif not locate("manifest.json"):
        remedy = "make it by `docker save` or `podman save`, and not by `export`"
        raise BadImage("it has neither index.json nor manifest.json", remedy)
    saved = _read(locate, "manifest.json", list[_SavedImage])[:_DOCUMENTS_MAX]
    return [_Candidate(x.repo_tags or [], x.config, x.layers or []) for x in saved]


def _walk_index(locate: Locate) -> Iterator[_Candidate]:
    waiting: list[tuple[str, Sequence[str]]] = [("index.json", ())]
    for name, tags in waiting:
        document = _read(locate, name, _Document)
        if document.config is not None:
            yield _Candidate(tags, document.config.name, [x.name for x in document.layers or ()])
        # An index names all platforms, but an engine saves only those that it has pulled.
        for inner in (x for x in document.manifests or () if locate(x.name)):
            notes = inner.annotations or {}
            waiting.append(
                (inner.name, tags or [notes[x] for x in _NAME_ANNOTATIONS if x in notes])
            )
            if len(waiting) > _DOCUMENTS_MAX:
                raise BadImage(f"its index names more than {_DOCUMENTS_MAX:,} images")


def _require(locate: Locate, name: str) -> Blob:
    if (blob := locate(name)) is None:
        raise BadImage(f"it lacks its part {name[:100]!r}")
    return blob


def _read(locate: Locate, name: str, kind: type[_T]) -> _T:
    with _require(locate, name).open() as file:
        data = file.read(_DOCUMENT_BYTES_MAX)
    named = re.search(r"([0-9a-f]{64})(\.json)?\Z", name)
    if named and hashlib.sha256(data).hexdigest() != named[1]:
        raise BadImage(f"its part {name[:100]!r} is damaged")
    try:
        return msgspec.json.decode(data, type=kind)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise BadImage(f"its part {name[:100]!r} cannot be read: {str(error)[:200]}") from None
