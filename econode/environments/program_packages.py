"""Knows which package of conda-forge holds a program, and how to ask that program's version."""

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple


class Toolchain(NamedTuple):
    """A `package` with these `programs`. The command `version` prints that of the package.

    A project may choose another version in one of the files `pins`. The package is of little use
    without its `companions`, which a seller that lacks it will lack, too.
    """

    package: str
    programs: str
    version: str = ""
    pins: tuple[str, ...] = ()
    companions: tuple[str, ...] = ()


_TOOLCHAINS = (
    Toolchain("nodejs", "node npm npx", "node --version"),
    Toolchain("rust", "cargo rustc", "rustc --version", ("rust-toolchain", "rust-toolchain.toml")),
    Toolchain("go", "go gofmt", "go version", companions=("c-compiler",)),
    Toolchain("r-base", "R Rscript", "R --version"),
    Toolchain("openjdk", "java javac jar", "javac -version"),
    Toolchain("maven", "mvn", "mvn --version"),
    Toolchain("julia", "julia", "julia --version"),
    Toolchain("ruby", "ruby", "ruby --version"),
    Toolchain("perl", "perl", "perl --version"),
    Toolchain("make", "make", "make --version"),
    Toolchain(
        "cmake", "cmake ctest", "cmake --version", companions=("make", "c-compiler", "cxx-compiler")
    ),
    Toolchain("ninja", "ninja", "ninja --version"),
    Toolchain("ffmpeg", "ffmpeg ffprobe", "ffmpeg -version"),
    Toolchain("pandoc", "pandoc", "pandoc --version"),
    Toolchain("c-compiler", "cc gcc"),
    Toolchain("cxx-compiler", "c++ g++"),
    Toolchain("fortran-compiler", "gfortran"),
    Toolchain("binutils", "ar as ld ranlib strip"),
    Toolchain("openmpi", "mpirun mpiexec mpicc"),
    Toolchain("imagemagick", "convert magick"),
    Toolchain("graphviz", "dot"),
    Toolchain("sqlite", "sqlite3"),
    Toolchain("python", "python3"),
    Toolchain("gawk", "awk gawk"),
    *(
        Toolchain(name, name)
        for name in ("git", "jq", "curl", "gnuplot", "octave", "pigz", "zstd", "less")
    ),
)
_COMPILERS = ("c-compiler", "cxx-compiler", "fortran-compiler")
_LAUNCHERS = ("uv", "poetry", "pixi", "conda", "mamba", "micromamba")
"""Bringing one does not help: a seller has no network by default, and a read-only environment."""
_VERSION_SECONDS_MAX = 10
_PINNED = re.compile(rb"""(?m)^(?:channel *= *["'])?(\d+\.\d+(?:\.\d+)?)""")
_PIN_BYTES_MAX = 4_096


def find_toolchain(program: str) -> Toolchain | None:
    name = "" if program.startswith(".") else os.path.basename(program)
    return next((each for each in _TOOLCHAINS if name in each.programs.split()), None)


def suggest_option(program: str) -> str:
    """A remedy for a missing program; empty unless one is known to help."""
    if (name := os.path.basename(program)) in _LAUNCHERS and not program.startswith("."):
        return f"install all packages at home, and write `{name} run` only at the command's start"
    if (toolchain := find_toolchain(program)) is None:
        return ""
    options = " ".join(f"--with {name}" for name in (toolchain.package, *toolchain.companions))
    return f"{options} brings it from conda-forge"


def add_linker(specs: Sequence[str]) -> list[str]:
    """conda-forge's compilers put no `ar` or `ld` on the PATH, without which most builds fail."""
    names = {re.split("[=<> ]", spec)[0] for spec in specs}
    lacks_linker = not names.isdisjoint(_COMPILERS) and "binutils" not in names
    return [*specs, *["binutils"] * lacks_linker]


def read_home_version(toolchain: Toolchain, root: str) -> str:
    """The version that a project has on this machine; empty if that is unknown."""
    import subprocess

    for name in toolchain.pins:
        with suppress(OSError), open(os.path.join(root, name), "rb") as file:
            if pinned := _PINNED.search(file.read(_PIN_BYTES_MAX)):
                return pinned[1].decode()
    if not toolchain.version:
        return ""
    try:
        done = subprocess.run(
            toolchain.version.split(),
            cwd="/",  # in the project, its files could make rustup or Maven start any program
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_VERSION_SECONDS_MAX,
            check=True,
        )
    except (OSError, subprocess.SubprocessError):
        return ""
    found = re.search(rb"\d+(\.\d+){1,2}", done.stdout + done.stderr)
    return found[0].decode() if found else ""
