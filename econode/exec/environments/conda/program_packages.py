"""Knows which package of conda-forge holds a program, and how to ask that program's version."""

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from econode.text.wording import Text, flag


class Toolchain(NamedTuple):
    """A `package` with these `programs`. The command `version` prints that of the package.

    A project may choose another version in one of the files `pins`. The package is of little use
    without its `companions`, which a seller that lacks it will lack, too. If the package only
    selects another one, as those of compilers do, the version is that of `selects`.
    """

    package: str
    programs: str
    version: str = ""
    pins: tuple[str, ...] = ()
    companions: tuple[str, ...] = ()
    selects: str = ""

    @property
    def versioned(self) -> str:
        """The package whose version is that of the programs."""
        return self.selects or self.package

    def list_specs(self, version: str) -> list[str]:
        """The values of `--with` for a version or its first numbers; empty stands for any."""
        if not version:
            return [self.package]
        return [*[self.package] * bool(self.selects), f"{self.versioned}={version}"]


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
    # A Mac's gcc is Clang, which refuses this option. Likewise, only Open MPI has `ompi_info`.
    Toolchain("c-compiler", "cc gcc", "gcc -dumpfullversion", selects="gcc"),
    Toolchain("cxx-compiler", "c++ g++", "g++ -dumpfullversion", selects="gxx"),
    Toolchain("fortran-compiler", "gfortran", "gfortran -dumpfullversion", selects="gfortran"),
    Toolchain("binutils", "ar as ld ranlib strip", "ar --version"),
    Toolchain("openmpi", "mpirun mpiexec mpicc", "ompi_info --version"),
    Toolchain("imagemagick", "convert magick", "convert -version"),
    Toolchain("graphviz", "dot", "dot -V"),
    Toolchain("sqlite", "sqlite3", "sqlite3 --version"),
    Toolchain("python", "python3", "python3 --version"),
    Toolchain("gawk", "awk gawk", "gawk --version"),
    *(
        Toolchain(name, name, f"{name} --version")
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


def suggest_option(program: str, root: str | None = None) -> Text:
    """A remedy for a missing program; empty unless one is known to help.

    A buyer gives its project's `root`, so that the remedy has this machine's versions.
    """
    if (name := os.path.basename(program)) in _LAUNCHERS and not program.startswith("."):
        return f"install all packages at home, and write `{name} run` only at the command's start"
    if (toolchain := find_toolchain(program)) is None:
        return ""
    options, versions = advise_options([toolchain.package, *toolchain.companions], root)
    return options + f" brings it from conda-forge{versions}"


def advise_options(packages: Sequence[str], root: str | None) -> tuple[Text, str]:
    """The options that bring these toolchains, and a remark on this machine's versions, if any."""
    specs: list[str] = []
    versions = []
    for package in packages:
        toolchain = next(each for each in _TOOLCHAINS if each.package == package)
        version = "" if root is None else read_home_version(toolchain, root)
        # conda-forge seldom has a distribution's very patch, and one compiler of each series.
        specs += toolchain.list_specs(".".join(version.split(".")[: 1 if toolchain.selects else 2]))
        versions += [f"{toolchain.versioned} {version}"] if version else []
    remark = f" (you have {', '.join(versions)}; leave out a version that conda-forge lacks)"
    return flag("--with", *specs), remark if versions else ""


def explain_missing(program: str, remedy: Text) -> Text:
    """A seller's lack of a program, with the remedy of `suggest_option` if there is one."""
    remedy = remedy or "bring it in your folder or in your environment"
    return f"the seller has no program {program[:200]!r}; " + remedy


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
    found = re.search(rb"(?<=^less )\d+|\d+(\.\d+){1,2}", done.stdout + done.stderr)
    return found[0].decode() if found else ""
