"""Suggests the option that brings a missing program from conda-forge."""

import os
import re

_PACKAGES = {
    "r-base": "R Rscript",
    "nodejs": "node npm npx",
    "rust": "cargo rustc",
    "c-compiler": "cc gcc",
    "cxx-compiler": "c++ g++",
    "fortran-compiler": "gfortran",
    "openjdk": "java javac",
    "openmpi": "mpirun mpiexec mpicc",
    "imagemagick": "convert magick",
    "graphviz": "dot",
    "sqlite": "sqlite3",
    "python": "python3",
}
"""The packages whose programs have other names."""
_LAUNCHERS = ("uv", "poetry", "pixi", "conda", "mamba", "micromamba")
"""Bringing one does not help: a seller has no network by default, and a read-only environment."""


def suggest_option(program: str) -> str:
    """A remedy for a missing program; empty if that can be no package's name."""
    name = os.path.basename(program)
    if program.startswith(".") or not re.fullmatch(r"\w[\w.+-]{0,60}", name, re.ASCII):
        return ""
    if name in _LAUNCHERS:
        return f"install all packages at home, and write `{name} run` only at the command's start"
    package = next((x for x in _PACKAGES if name in _PACKAGES[x].split()), name.lower())
    return f"--with {package} brings it, if conda-forge has that package"
