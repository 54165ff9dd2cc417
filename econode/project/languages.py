"""Says where each language keeps its installed packages. A further language is a row of LANGUAGES.

Each `econode exec` loads this, so it imports little.
"""

import glob
import os
import re
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from econode.exec.formats.container_paths import HOME
from econode.plain_text import decode

_CRATES_IO = "registry+https://github.com/rust-lang/crates.io-index"
_CRATES_IO_FOLDERS = ("index.crates.io-1949cf8c6b5b557f", "index.crates.io-6f17d22bba15001f")
"""How cargo names crates.io in its cache: since release 1.85, and before."""
_CRATE = re.compile(r"[A-Za-z0-9_-]{1,64}")
_VERSION = re.compile(r"[\w.+-]{1,100}", re.ASCII)
_GO_MODULE = re.compile(r"(?m)^([\w~-][\w.~-]*(?:/[\w~-][\w.~-]*)*) (v[\w.+-]+?)(/go\.mod)? h1:")
"""Matches a line of go.sum. No part of the module's path begins with a dot."""
_GO_USES = re.compile(r"(?m)^\s*use\b\s*(?:\(([^)]*)\)|(.*))")
_GO_WORD = re.compile(r'"([^"]*)"|`([^`]*)`|(\S+)')
_YARN_ARCHIVE = re.compile(
    r'"packageLocation": "(\.\./[^"\\]*/cache/[^"/\\]+-[0-9a-f]{10}-\w+\.zip)/'
)
"""Matches the place of a package in a cache outside the project, in the map of Plug'n'Play."""
_YARN_MAPS = (".pnp.cjs", ".pnp.data.json")
_YARN_NAMES = (*map(os.fsencode, _YARN_MAPS), b".pnp.loader.mjs", b".yarn")
_RENV_CACHED = re.compile(rb"/v\d+/(?:[^/]+/){2,3}([^/]+)/[^/]+/[0-9a-f]{32}/\1$")
"""Matches a package in renv's cache, wherever RENV_PATHS_CACHE has put that."""
_GO_PROXY = "/run/dependencies/go"

CachedFiles = Iterator[tuple[str, str]]
"""Each file's path below the cache at a seller, and its location on this machine."""


class ToolHome(NamedTuple):
    """The folder in which a tool unpacks packages, and its path where that of home is taken.

    Older releases of the `program` look for the packages at `older_mounts` in it.
    """

    program: str
    variable: str
    find: Callable[[], str]
    elsewhere: str
    older_mounts: tuple[tuple[str, str], ...] = ()


class LanguageCache(NamedTuple):
    """A cache outside the project, of which a seller gets what the project's `lock` file names.

    `list_files` takes the lock's text and its folder. Each of `mounts` shows a subfolder of those
    files read-only at a path of the container, which may be relative to the tool's `home`. Without
    any, the files keep this machine's paths. `variables` make the tool use them, and ask no server.
    """

    lock: str
    list_files: Callable[[str, str], CachedFiles]
    mounts: tuple[tuple[str, str], ...]
    variables: Mapping[str, str]
    home: ToolHome | None = None


class Language(NamedTuple):
    """A language's packages are in a `cache`, or in a `folder` of the project.

    That folder's links are followed if their targets' paths contain `linked_from`, or match
    `linked_layout`.
    """

    name: str
    folder: bytes = b""
    linked_from: bytes = b""
    cache: LanguageCache | None = None
    linked_layout: re.Pattern[bytes] | None = None

    def is_cached(self, target: bytes) -> bool:
        """Whether a link's real target is in the language's cache."""
        has_layout = self.linked_layout and self.linked_layout.search(target)
        return bool(has_layout or (self.linked_from and self.linked_from in target))


def _find_cargos_home() -> str:
    return os.path.abspath(os.getenv("CARGO_HOME") or os.path.expanduser("~/.cargo"))


def _find_gos_modules() -> str:
    workspace = (os.getenv("GOPATH") or os.path.expanduser("~/go")).split(os.pathsep)[0]
    return os.path.abspath(os.getenv("GOMODCACHE") or f"{workspace}/pkg/mod")


def _list_crates(lock: str, _: str) -> CachedFiles:
    """The archives of the crates from crates.io, and their entries in its index."""
    import tomllib

    registry = f"{_find_cargos_home()}/registry"
    # A mirror of crates.io has a folder of its own. The lock's checksums tell cargo what is right.
    sources = sorted(
        glob.glob("*", root_dir=f"{registry}/index"), key=lambda x: x not in _CRATES_IO_FOLDERS
    )
    for package in tomllib.loads(lock).get("package", ()):
        name, version = str(package.get("name")), str(package.get("version"))
        is_valid = _CRATE.fullmatch(name) and _VERSION.fullmatch(version)
        if package.get("source") != _CRATES_IO or not is_valid:
            continue
        parents = {1: "1", 2: "2", 3: f"3/{name[0]}"}.get(len(name), f"{name[:2]}/{name[2:4]}")
        entry = f".cache/{parents}/{name}".lower()
        for kind, path in (("cache", f"{name}-{version}.crate"), ("index", entry)):
            found = (f"{registry}/{kind}/{source}/{path}" for source in sources)
            if location := next(filter(os.path.isfile, found), None):
                yield f"{kind}/{path}", location
                if kind == "index":
                    yield "index/config.json", f"{location.removesuffix(path)}config.json"


def _list_go_modules(lock: str, _: str) -> CachedFiles:
    """The cache's downloads have the layout of a proxy, so Go reads them as one."""
    downloads = f"{_find_gos_modules()}/cache/download"
    for module, version, is_only_described in _GO_MODULE.findall(lock):
        stem = re.sub("[A-Z]", lambda found: f"!{found[0].lower()}", f"{module}/@v/{version}")
        for suffix in (".mod", ".info") if is_only_described else (".zip",):
            if os.path.isfile(location := f"{downloads}/{stem}{suffix}"):
                yield f"proxy/{stem}{suffix}", location


def _list_go_workspace(work: str, folder: str) -> CachedFiles:
    """The modules that the sums of a go.work and of its members name.

    Members outside its folder do not count, since a stranger's go.work could name any project.
    """
    uses = _GO_USES.findall(re.sub(r"(?m)(^|\s)//.*", "", work))
    members = ("".join(word) for use in uses for word in _GO_WORD.findall("".join(use)))
    for name in ("go.work.sum", *(os.path.join(member, "go.sum") for member in members)):
        location = os.path.realpath(os.path.join(folder, name))
        if location.startswith(os.path.join(os.path.realpath(folder), "")):
            yield from _list_go_modules(_read_text(location), folder)


def _list_yarn_archives(_: str, folder: str) -> CachedFiles:
    """The archives of Yarn's global cache. The project's map has their relative paths."""
    for name in _YARN_MAPS:
        for relative in _YARN_ARCHIVE.findall(_read_text(os.path.join(folder, name))):
            location = os.path.normpath(os.path.join(folder, relative))
            if os.path.isfile(location) and not os.path.islink(location):
                yield location[1:], location


def _read_text(location: str) -> str:
    """The text of the file at `location`, or an empty string if no regular file is there."""
    if not os.path.isfile(location):
        return ""
    with open(location, "rb") as file:
        return decode(file.read())


_CRATES, _OLDER_CRATES = (
    tuple((kind, f"registry/{kind}/{folder}") for kind in ("cache", "index"))
    for folder in _CRATES_IO_FOLDERS
)
_CARGO = LanguageCache(
    "Cargo.lock",
    _list_crates,
    _CRATES,
    {"CARGO_NET_OFFLINE": "true"},
    ToolHome("cargo", "CARGO_HOME", _find_cargos_home, f"{HOME}/.cargo", _OLDER_CRATES),
)
_GO = LanguageCache(
    "go.sum",
    _list_go_modules,
    (("proxy", _GO_PROXY),),
    # Without -modcacherw, Go's unpacked modules could not be deleted.
    {
        "GOPROXY": f"file://{_GO_PROXY}",
        "GOFLAGS": "-modcacherw",
        "GOTOOLCHAIN": "local",
    },
    ToolHome("go", "GOMODCACHE", _find_gos_modules, f"{HOME}/go/pkg/mod"),
)
LANGUAGES = (
    Language("node", folder=b"node_modules"),
    Language("r", folder=b"renv/library", linked_from=b"/renv/cache/", linked_layout=_RENV_CACHED),
    Language("rust", cache=_CARGO),
    Language("go", cache=_GO),
    Language("go", cache=_GO._replace(lock="go.work", list_files=_list_go_workspace)),
    Language("yarn", cache=LanguageCache("yarn.lock", _list_yarn_archives, (), {})),
)
TEST_RUNNERS = (b".tox", b".nox")
"""The folders of tox's and nox's environments. Their packages go as wheels: see `wheelhouse`."""
FOLDER_NAMES = frozenset(os.path.basename(x.folder) for x in LANGUAGES if x.folder)


def find_by_folder(path: bytes) -> Language | None:
    """The language whose installed packages are at this path."""
    return next(
        (x for x in LANGUAGES if x.folder and (b"/" + path).endswith(b"/" + x.folder)), None
    )


def find_workspace_packages(location: bytes, root: bytes) -> bytes:
    """The folder of packages whose consent covers the one at `location`; often that one itself.

    In a member of pnpm's workspace, node_modules has only links into the one at the top.
    """
    is_installed_alone = os.path.exists(location + b"/.modules.yaml")
    if os.path.basename(location) != b"node_modules" or is_installed_alone:
        return location
    folder = os.path.dirname(location)
    while folder.startswith(root + b"/"):
        folder = os.path.dirname(folder)
        marks = (b"/pnpm-workspace.yaml", b"/node_modules/.modules.yaml")
        if all(os.path.isfile(folder + mark) for mark in marks):
            return folder + b"/node_modules"
    return location


def find_yarn_lock(location: bytes) -> bytes:
    """The yarn.lock for which Yarn has installed a hidden or unplugged path; else empty."""
    folder, name = os.path.split(location)
    if name not in _YARN_NAMES:
        folder = location.rpartition(b"/.yarn/unplugged/")[0]
    return folder and folder + b"/yarn.lock"


def is_test_runners(path: bytes) -> bool:
    """Whether a path names the folder of tox's or nox's environments."""
    return os.path.basename(path) in TEST_RUNNERS


def find_by_lock(location: bytes) -> Language | None:
    name = os.fsdecode(os.path.basename(location))
    return next((x for x in LANGUAGES if x.cache and x.cache.lock == name), None)


def list_cached(location: bytes) -> dict[str, str]:
    """The cached files that a lock file names; none if it cannot be read, as its tool will say."""
    language = find_by_lock(location)
    if not (language and language.cache):
        return {}
    path = os.fsdecode(location)
    try:
        return dict(language.cache.list_files(_read_text(path), os.path.dirname(path)))
    except (OSError, ValueError, AttributeError, TypeError, RecursionError):
        return {}
