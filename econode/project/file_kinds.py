"""Tells data from files that a tool might run or obey, among the files that a seller has written.

Only the kinds listed here count as data. The list of code is a second, stricter line: such files
do not even arrive in the folders that the user has opened with `outputs`.
"""

import io
import json
import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum, auto
from functools import cache, cached_property
from pathlib import Path
from typing import NamedTuple

from econode.project.file_sets import HIDDEN_STORE_FILES, remove_journal_suffix
from econode.text.patterns import compile_later


class FileKind(IntEnum):
    """The kinds of files, from the least to the most risky."""

    DATA = auto()
    TEXT = auto()
    """Harmless as a new file. An existing one may hold the user's settings."""
    SETTINGS = auto()
    """Structured text outside the folders for results. Some tool may obey it, wherever it lies."""
    UNKNOWN = auto()
    OPAQUE = auto()
    """Checkpoints, binaries and tools' state, which can run code when they are loaded."""
    CODE = auto()
    """Source code, and names that tools obey."""


def _compile_suffix_pattern(suffixes: str) -> re.Pattern[str]:
    compressed = r"(\.(gz|z|bz2|xz|lzma|lz4|zst|br|zip))?"
    return compile_later(rf"\.({'|'.join(suffixes.split())}){compressed}$", re.IGNORECASE)


_DATA_SUFFIX = _compile_suffix_pattern("""
    log out err dat data csv tsv psv tab jsonl ndjson srt vtt pdf xlsx ods docx odt pptx
    parquet pq feather arrow ipc orc avro msgpack cbor sqlite3? db duckdb dta sav arff
    np[yz] h5 h5ad hdf5? nc4? fits mat mtx grib2? safetensors gguf onnx tfrecords? graphml gml
    png jpe?g jp2 jxl gif bmp tiff? webp avif heic ico svg p[bgpn]m exr hdr dng raw dcm nii nrrd tga
    wav flac mp3 ogg opus m4a aac aiff? midi? mp4 m4v mkv webm avi mov mpe?g ogv
    geojson gpkg shp shx dbf prj kml gpx la[sz] ply stl obj glb gltf pcd vt[kuip]
    fa fasta fastq fq [sb]am bai vcf bed gff3? gtf pdb cif sdf mol2? smi xyz dcd xtc
""")
_RESULT_NAME = compile_later(
    r"""^events\.out\.tfevents\. | (^|[-_.])(log|stdout|stderr)([-_.]?\d+)*\.txt$
    | (^|[-_.])(metrics?|results?|scores?|summary|history|stats|predictions|report|loss(es)?
        |timings?)([-_.][\w.-]+)?\.json$
    """,
    re.IGNORECASE | re.VERBOSE,
)
_SETTINGS_NAME = compile_later("conf|cfg|setting|param|option|schema|args", re.IGNORECASE)
_TEXT_SUFFIX = _compile_suffix_pattern("txt text")
_STRUCTURED_SUFFIX = _compile_suffix_pattern("json ya?ml toml md xml")
_RESULT_FOLDERS = ("results", "out", "output", "outputs", "runs", "logs", "reports")
_FOLDERS_READ_WHOLE = ("inventory", "inventories", "hosts", "library")
_INVENTORY_MARKERS = ("group_vars", "host_vars", "hosts", "hosts.ini", "hosts.yml", "hosts.yaml")
"""Ansible takes the files in such folders as settings or modules, whatever their endings are."""
_HDF5_SUFFIX = _compile_suffix_pattern("h5 hdf5?")
_CHECKPOINT_SUFFIX = _compile_suffix_pattern(
    "p pkl pck pickle joblib dill pth? ckpt keras rdata rda rds"
)
_LOADED_SUFFIX = _compile_suffix_pattern(r"py[cdoz] so(\.[0-9.]+)? cfg ini conf")
"""Even an empty file of these kinds hides a module, or the settings of a folder above."""
_CODE_SUFFIX = _compile_suffix_pattern(r"""
    py[iwx]? pxd ipy ipynb r [rq]md jl m rb gemspec rake p[lm] php lua tcl tm el vim
    [cm]?[jt]sx? vue svelte rs go [ch](c|h|pp|xx)? cu f(90|95)? java kts? scala sbt groovy
    gradle cs swift zig hs exs? clj (ba|z|k|c|fi)?sh bat cmd ps1 vbs awk command
    mk cmake ninja bazel bzl nix smk nf tf tfvars hcl \w+proj props targets mdc code-workspace
    desktop service lnk url docm xlsm pptm egg-link
""")
_OPAQUE_SUFFIX = _compile_suffix_pattern(r"""
    py[cdoz] wasm so(\.[0-9.]+)? dylib dll exe egg whl jar class dist-info egg-info lock
""")
_HANDWRITTEN_SUFFIX = _compile_suffix_pattern("""
    sql hql cuh hip cl glsl hlsl wgsl metal [it]pp inl inc pxi for f(77|03|08) asm s mm s?vh? vhdl?
    sbatch slurm pbs sge lsf qsub job sub wdl cwl stan jags bugs a?do sas sps rnw gp gnuplot sage wl
    mli? fs erl lisp scm rkt nim dart pas ad[abs] lean mojo proto j2 jinja2? sty cls ac am m4 mak
    sed
""")
"""Source code that no tool runs unasked. A new file is merely unknown; the user's is protected."""
_TOOL_SETTINGS = compile_later(
    r"""\.(git\w*|env.*|venv|econode.*|vscode|idea|zed|devcontainer|claude|cursor|codex|gemini
        |agents?|windsurf|continue|husky|circleci|ci|cargo|mvn|yarn|ssh|jupyter|ipython|renviron
        |.*(rc|profile|ignore|rules|init|config|-versions?|\.(ya?ml|toml|jsonc?|cfg|ini)))
    """,
    re.IGNORECASE | re.VERBOSE,
)
"""Hidden names that tools obey. Other hidden names count as state, which is held as well."""
_CODE_NAME = compile_later(
    r"""^[~-] | [$`] | ^econode(\.toml|-results)$
    | ^(uv|poetry|pixi|pdm|cargo|yarn|renv|flake|composer)\.lock$ | \.py\.lock$
    | ^((gnu)?make|just|docker|container|rake|gem|pip|snake|vagrant|jenkins|proc|brew|tilt)file\b
    | ^(agents?|claude|gemini|qwen|crush|warp|skill|conventions|copilot-instructions)
        (\.\w+)?\.md$
    | \.(instructions|prompt|agent)\.md$
    | ^((docker-|podman-)?compose|environment|taskfile|mkdocs|dvc|lefthook|pnpm-\w+)
        (\.[\w.-]+)?\.ya?ml$
    | ^(pyproject|uv|pixi|ruff|mise|cargo|pytest|hatch|pdm|poetry|tox|pylock|rust-toolchain|bunfig)
        (\.[\w.-]+)?\.toml$
    | ^(package(-lock)?|npm-shrinkwrap|composer|deno|[jt]sconfig|opencode|mcp|devcontainer
        |pyrightconfig|compile_commands|cmake\w*presets)(\.[\w.-]+)?\.jsonc?$
    | \.tf(vars)?\.json$ | ^(pom|build)\.xml$ | ^go\.(mod|work)$ | ^meson\.build$
    | (^|[-_.])(requirements|constraints).*\.(txt|in)$
    | ^(cmakelists|cmakecache|conanfile|meson_options|entry_points)\.txt$
    | ^(tox|pytest|mypy)\.ini$ | ^(setup|pyvenv)\.cfg$ | ^pip\.conf$ | ^node\.key$
    | ^(matplotlibrc|pylintrc|latexmkrc|sconstruct|sconscript|head)$
    | ^(__pycache__|site-packages|node_modules|conda-meta|requirements)$
    """,
    re.IGNORECASE | re.VERBOSE,
)
_OPAQUE_MAGICS = (b"\x7fELF", *(bytes([0x80, protocol]) for protocol in range(2, 6)))
"""The first bytes of programs and pickles."""
_NOTEBOOK_BYTES = 256 << 20
_HEAD_BYTES = 512
_TOOL_FOLDER_MARKERS = ("pyvenv.cfg", "conda-meta", "HEAD", "node.key")
_PROJECT_MARKERS = (".git", "pyproject.toml", "package.json", "Cargo.toml")


class FolderFacts(NamedTuple):
    """What a `Classifier` reads from a project. Only folders with something to say are listed."""

    least_kinds: dict[str, int]
    tops: set[str]
    with_users_settings: set[str]
    import_paths: set[str]


class Classifier:
    """Classifies paths within a project's `folder`. It caches, so use one for one delivery.

    The project's tops are the folder itself and the `working_folder` below it. Structured text is
    harmless only in their folders for results, unless `has_users_settings` says that the user keeps
    such files in one.
    """

    def __init__(
        self,
        folder: str,
        working_folder: str = "",
        has_users_settings: Callable[[str], bool] = lambda _: True,
    ) -> None:
        self._result_folders = list_result_folders(working_folder)
        self._has_users_settings = cache(has_users_settings)
        self._folder = Path(os.path.realpath(folder))
        self._tops = self._folder, self._folder / working_folder
        self._classify_parent = cache(self._classify_folder)
        self._is_top = cache(self._has_project_marker)

    def classify(self, name: str, content: bytes | Path | None) -> FileKind:
        """Classify a file by its relative path and its content. A folder's `content` is None."""
        parent, last = os.path.split(name)
        if last.endswith(".ts") and content is not None and _is_tree_sequence(content):
            last = last.removesuffix(".ts") + ".dat"
        kind = max(self._classify_parent(parent), _classify_name(last))
        if name in self._import_paths:
            return FileKind.CODE
        if content is None or kind is FileKind.CODE:
            return kind
        return max(kind, _classify_content(last, content), self._classify_suffix(parent, last))

    def record_facts(self, folders: Iterable[str]) -> FolderFacts:
        """The facts about these folders, with which a `RecordedClassifier` needs no project."""
        names = [name for name in folders if name.isprintable()]
        kinds = {name: self._classify_parent(name) for name in names}
        return FolderFacts(
            {name: int(kind) for name, kind in kinds.items() if kind is not FileKind.DATA},
            set(filter(self._is_top, names)),
            set(filter(self._has_users_settings, self._result_folders)),
            set(filter(str.isprintable, self._import_paths)),
        )

    def _classify_suffix(self, parent: str, name: str) -> FileKind:
        name = os.fsdecode(remove_journal_suffix(os.fsencode(name)))
        if _DATA_SUFFIX.search(name):
            return FileKind.DATA
        is_result = _has_result_name(f"{parent}/{name}")
        if _STRUCTURED_SUFFIX.search(name):
            if is_result and (self._folder / parent in self._tops or self._is_for_results(parent)):
                return FileKind.DATA
            return FileKind.TEXT if self._is_for_results(parent) else FileKind.SETTINGS
        if is_result:
            return FileKind.DATA
        return FileKind.TEXT if _TEXT_SUFFIX.search(name) else FileKind.UNKNOWN

    def _is_for_results(self, folder: str) -> bool:
        above = self._result_folders.intersection(map(str, (Path(folder), *Path(folder).parents)))
        is_open = any(not self._has_users_settings(each) for each in above)
        return is_open and not self._is_top(folder)

    def _has_project_marker(self, name: str) -> bool:
        real = Path(os.path.realpath(self._folder / name))
        return real in self._tops or any(os.path.exists(real / mark) for mark in _PROJECT_MARKERS)

    def _classify_folder(self, name: str) -> FileKind:
        """The least risky kind that a file in this folder can have."""
        real = Path(os.path.realpath(self._folder / name))
        if real != self._folder and str(real) in self._command_paths:
            return FileKind.CODE
        spellings = {Path(name)}
        if real.is_relative_to(self._folder):
            spellings.add(real.relative_to(self._folder))
        folders = {above for path in spellings for above in (path, *path.parents) if above.name}
        marks = (self._folder / above / mark for above in folders for mark in _TOOL_FOLDER_MARKERS)
        if any(map(os.path.exists, marks)):
            return FileKind.CODE
        least = FileKind.SETTINGS if any(map(self._is_read_whole, folders)) else FileKind.DATA
        return max([least, *(_classify_name(above.name) for above in folders)])

    def _is_read_whole(self, folder: Path) -> bool:
        location = self._folder / folder
        is_marked = any(os.path.exists(location / mark) for mark in _INVENTORY_MARKERS)
        is_marked = is_marked and not any(top.is_relative_to(location) for top in self._tops)
        return is_marked or folder.name.lower() in _FOLDERS_READ_WHOLE

    @cached_property
    def _command_paths(self) -> set[str]:
        return set(map(os.path.realpath, os.get_exec_path()))

    @cached_property
    def _import_paths(self) -> set[str]:
        return {os.path.relpath(os.path.realpath(path), self._folder) for path in sys.path}


class RecordedClassifier(Classifier):
    """Classifies by recorded facts, and reads no project."""

    def __init__(self, facts: FolderFacts, working_folder: str) -> None:
        super().__init__(os.devnull, working_folder, facts.with_users_settings.__contains__)
        self._facts = facts
        self._import_paths = facts.import_paths

    def _has_project_marker(self, name: str) -> bool:
        return name in self._facts.tops or super()._has_project_marker(name)

    def _classify_folder(self, name: str) -> FileKind:
        above = map(str, (Path(name), *Path(name).parents))
        recorded = (FileKind(self._facts.least_kinds.get(x, FileKind.DATA)) for x in above)
        return max(super()._classify_folder(name), *recorded)


def compile_patterns() -> None:
    """Compile the patterns that each delivery needs. Call this while there is time to spare."""
    _classify_name("")
    _DATA_SUFFIX.search("")
    _RESULT_NAME.search("")


def list_result_folders(working_folder: str) -> set[str]:
    """The paths of the folders for results, at the project's top and in the `working_folder`."""
    return {os.path.join(top, name) for top in ("", working_folder) for name in _RESULT_FOLDERS}


def has_source_suffix(name: str) -> bool:
    """Whether a name is that of a file in a programming language."""
    return bool(_CODE_SUFFIX.search(name) or _HANDWRITTEN_SUFFIX.search(name))


def has_report_suffix(name: str) -> bool:
    """Whether a name has a format of text in which programs often write their results."""
    return bool(_STRUCTURED_SUFFIX.search(name)) or name.endswith((".html", ".eps", ".ps"))


def _has_result_name(path: str) -> bool:
    return bool(_RESULT_NAME.search(os.path.basename(path))) and not _SETTINGS_NAME.search(path)


def matters_when_empty(name: str, kind: FileKind) -> bool:
    """Whether tools may act on a file's mere presence, as Python does on `__init__.py`."""
    return kind in (FileKind.CODE, FileKind.SETTINGS) or bool(_LOADED_SUFFIX.search(name))


def list_settings(project: str, folder: str) -> Iterator[str]:
    """The visible files of structured text below a project's folder, unless named as results."""
    for parent, folders, names in os.walk(os.path.join(project, folder)):
        folders[:] = [name for name in folders if not name.startswith(".")]
        for name in filter(_STRUCTURED_SUFFIX.search, names):
            path = os.path.relpath(os.path.join(parent, name), project)
            if not _has_result_name(path):
                yield path


def is_text(path: Path) -> bool:
    with path.open("rb") as file:
        return b"\0" not in file.read(16 * _HEAD_BYTES)


def have_same_cells(first: Path, second: Path) -> bool:
    """Whether two Jupyter notebooks differ at most in their outputs and metadata."""

    def read_cells(path: Path) -> list[tuple[str, str]]:
        with path.open("rb") as file:
            cells = json.loads(file.read(_NOTEBOOK_BYTES))["cells"]
        return [(cell["cell_type"], "".join(cell["source"])) for cell in cells]

    try:
        return read_cells(first) == read_cells(second)
    except (ValueError, LookupError, TypeError, RecursionError):
        return False


def _classify_name(name: str) -> FileKind:
    if _CODE_NAME.search(name) or _CODE_SUFFIX.search(name) or _TOOL_SETTINGS.fullmatch(name):
        return FileKind.CODE
    if not name.isprintable():
        return FileKind.CODE
    is_hidden = name.startswith(".") and os.fsencode(name) not in HIDDEN_STORE_FILES
    is_binary = _OPAQUE_SUFFIX.search(name) or _CHECKPOINT_SUFFIX.search(name)
    return FileKind.OPAQUE if is_hidden or is_binary else FileKind.DATA


def _is_tree_sequence(content: bytes | Path) -> bool:
    """Whether a file has tskit's data. No TypeScript can begin with these bytes."""
    with content.open("rb") if isinstance(content, Path) else io.BytesIO(content) as file:
        return file.read(4) == b"\x89KAS"


def _classify_content(name: str, content: bytes | Path) -> FileKind:
    with content.open("rb") if isinstance(content, Path) else io.BytesIO(content) as file:
        head = file.read(_HEAD_BYTES)
        if head.startswith(b"#!"):
            return FileKind.CODE
        # pytest runs the examples in such files as doctests.
        if name.startswith("test") and name.endswith(".txt") and _contains(file, b">>>"):
            return FileKind.CODE
        if _HDF5_SUFFIX.search(name) and _contains(file, b"model_config"):  # Keras runs its layers
            return FileKind.OPAQUE
        # zarr's metadata can name pickle as a codec, and JSON can spell that with escapes.
        is_zarr_metadata = name in (".zarray", ".zmetadata")
        if is_zarr_metadata and (_contains(file, b"pickle") or _contains(file, b"\\u00")):
            return FileKind.OPAQUE
    is_zipped_pickle = head.startswith(b"PK") and b".pkl" in head  # as PyTorch saves
    return FileKind.OPAQUE if is_zipped_pickle or head.startswith(_OPAQUE_MAGICS) else FileKind.DATA


def _contains(file: io.BufferedIOBase, word: bytes) -> bool:
    file.seek(0)
    window = b""
    while word not in window and (more := file.read(1 << 20)):
        window = window[-len(word) :] + more
    return word in window
