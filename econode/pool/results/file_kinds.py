"""Tells data from files that a tool might run or obey, among the files that a seller has written.

Only the kinds listed here count as data. The list of code is a second, stricter line: such files
do not even arrive in the folders that the user has opened with `outputs`.
"""

import io
import os
import re
import sys
from enum import Enum, auto
from pathlib import Path


class FileKind(Enum):
    DATA = auto()
    UNKNOWN = auto()
    CODE = auto()


def _compile_suffix_pattern(suffixes: str) -> re.Pattern[str]:
    compressed = r"(\.(gz|z|bz2|xz|lzma|lz4|zst|br|zip))?"
    return re.compile(rf"\.({'|'.join(suffixes.split())}){compressed}$", re.IGNORECASE)


_DATA_SUFFIX = _compile_suffix_pattern("""
    txt text log out err dat data csv tsv psv tab jsonl ndjson srt vtt pdf xlsx ods docx odt pptx
    parquet pq feather arrow ipc orc avro msgpack cbor sqlite3? db duckdb dta sav arff
    np[yz] h5 h5ad hdf5? nc4? fits mat mtx grib2? safetensors gguf onnx tfrecords? graphml gml
    png jpe?g jp2 jxl gif bmp tiff? webp avif heic ico svg p[bgpn]m exr hdr dng raw dcm nii nrrd
    wav flac mp3 ogg opus m4a aac aiff? midi? mp4 m4v mkv webm avi mov mpe?g ogv
    geojson gpkg shp shx dbf prj kml gpx la[sz] ply stl obj glb gltf pcd vt[kuip]
    fa fasta fastq fq [sb]am bai vcf bed gff3? gtf pdb cif sdf mol2? smi xyz dcd xtc
""")
_SUBFOLDER_DATA_SUFFIX = _compile_suffix_pattern("json ya?ml toml md xml")
"""Suffixes that count as data only in subfolders: at a project's top they may configure tools."""
_CODE_SUFFIX = _compile_suffix_pattern(r"""
    py[cdiowxz]? pxd pth ipy ipynb r [rq]md jl m rb gemspec rake p[lm] php lua tcl el vim
    [cm]?[jt]sx? vue svelte wasm rs go [ch](c|h|pp|xx)? cu f(90|95)? java kts? scala sbt groovy
    gradle cs swift zig hs exs? clj (ba|z|k|c|fi)?sh bat cmd ps1 vbs awk command
    so(\.[0-9.]+)? dylib dll exe egg egg-link whl jar class dist-info egg-info lock
    mk cmake ninja bazel bzl nix smk nf tf tfvars hcl \w+proj props targets mdc code-workspace
    desktop service lnk url docm xlsm pptm p pkl pck pickle joblib dill pt ckpt rdata rda rds
""")
_CODE_NAME = re.compile(
    r"""^[.~-] | [$`]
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
    | ^(tox|pytest|mypy)\.ini$ | ^(setup|pyvenv)\.cfg$ | ^pip\.conf$
    | ^(matplotlibrc|pylintrc|latexmkrc|sconstruct|sconscript|head)$
    | ^(__pycache__|site-packages|node_modules|conda-meta|requirements)$
    """,
    re.IGNORECASE | re.VERBOSE,
)
_CODE_MAGICS = (b"#!", b"\x7fELF", *(bytes([0x80, protocol]) for protocol in range(2, 6)))
"""The first bytes of scripts, programs and pickles, which run code when they are loaded."""
_HEAD_BYTES = 512
_TOOL_FOLDER_MARKERS = ("pyvenv.cfg", "conda-meta", "HEAD", "node.key")
_PROJECT_MARKERS = (".git", "pyproject.toml", "package.json", "Cargo.toml")


def classify(folder: str, relative: Path, content: bytes | Path | None) -> FileKind:
    """Classify a file at a path within the project's `folder`. A folder's `content` is None."""
    real_folder = Path(os.path.realpath(folder))
    real = Path(os.path.realpath(real_folder / relative))
    spellings = {relative}
    if real.is_relative_to(real_folder):
        spellings.add(real.relative_to(real_folder))
    if any(_is_code_path(real_folder, spelling) for spelling in spellings):
        return FileKind.CODE
    if _is_on_search_path(real_folder, real):
        return FileKind.CODE
    if content is None:
        return FileKind.DATA
    if _is_code_content(relative.name, content):
        return FileKind.CODE
    is_project = any(os.path.exists(real.parent / marker) for marker in _PROJECT_MARKERS)
    is_at_top = real.parent == real_folder or is_project
    if _DATA_SUFFIX.search(relative.name) or (
        _SUBFOLDER_DATA_SUFFIX.search(relative.name) and not is_at_top
    ):
        return FileKind.DATA
    return FileKind.UNKNOWN


def _is_code_path(folder: Path, relative: Path) -> bool:
    if any(_CODE_NAME.search(part) or _CODE_SUFFIX.search(part) for part in relative.parts):
        return True
    parents = [folder / parent for parent in relative.parents[:-1]]
    return any(
        os.path.exists(parent / marker) for parent in parents for marker in _TOOL_FOLDER_MARKERS
    )


def _is_on_search_path(folder: Path, path: Path) -> bool:
    """Whether Python would import from this path, or a shell would find it as a command."""
    searched = {os.path.realpath(directory) for directory in os.get_exec_path()} - {str(folder)}
    return str(path) in map(os.path.realpath, sys.path) or str(path.parent) in searched


def _is_code_content(name: str, content: bytes | Path) -> bool:
    with content.open("rb") if isinstance(content, Path) else io.BytesIO(content) as file:
        head = file.read(_HEAD_BYTES)
        is_zipped_pickle = head.startswith(b"PK") and b".pkl" in head  # as PyTorch saves
        if is_zipped_pickle or head.startswith(_CODE_MAGICS):
            return True
        if not (name.startswith("test") and name.endswith(".txt")):
            return False
        # pytest runs the examples in such files as doctests.
        while b">>>" not in head and (more := file.read(1 << 20)):
            head = head[-2:] + more
        return b">>>" in head
