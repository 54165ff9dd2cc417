"""Finds the packages that the user has installed for a project's tools, such as R's library.

A project only shows which tools it uses. Their folders come from the tools themselves, which are
asked outside the project, or from the user's own settings. A further tool is a row of `_TOOLS`.
Each `econode exec` loads this, so it imports little.
"""

import glob
import os
import re
import shutil
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from econode.exec.formats.container_paths import BASE_PARTS, is_within
from econode.exec.system.tool_signs import find_signs, list_names

_ASKING_SECONDS = 30
_MARK = "econode-folder="
"""Begins each line of a tool's answer, since the user's start-up file may print, too."""
_GEM_VERSION = re.compile(r"-\d.*")

Variables = Mapping[str, str]


class Tool(NamedTuple):
    """A project uses it if the command names one of its `programs`, or a file has its `sign`.

    `find` lists the folders in which it looks for packages. They are searched for secrets as
    published code, unless they are `handwritten`. If it has `stores`, its packages lie at those
    paths of a folder, and nothing else goes but its `extras`. Without a lock, it
    `takes_any_version`.
    """

    name: str
    programs: str
    sign: str
    find: Callable[[Variables], list[str]]
    make_variables: Callable[[Sequence[str]], Variables]
    stores: tuple[str, ...] = ()
    extras: tuple[str, ...] = ()
    takes_any_version: bool = False
    is_handwritten: bool = False
    make_stand_ins: Callable[[], dict[str, bytes]] = dict
    """The files that a run gets in place of the user's settings, by paths that begin with ~."""


class ToolLibrary(NamedTuple):
    """A tool's `folders`, in its order. Of those, the user has filled the `own` ones."""

    tool: Tool
    folders: list[str]
    own: list[str]
    is_named: bool
    """Whether the command itself names the tool."""

    def list_going(self, folder: str) -> list[str]:
        """The only paths of an own folder that go; none if all do. Raises OSError."""
        if not self.tool.stores:
            return []
        # The folder covers conda's at the seller, where Julia also keeps its standard library.
        condas = _list_condas(os.path.realpath(folder))
        return sorted({*self.tool.stores, *self.tool.extras, *condas})

    def list_replaceable(self, folder: str, staying: Collection[str] | None) -> list[str]:
        """What the tool would find elsewhere, of these paths in an own folder, or else of all."""
        others = [other for other in self.folders if other != folder]
        if not self.tool.takes_any_version:
            return []
        if self.tool.is_handwritten and staying is not None:  # it looks for each file anew
            return sorted(x for x in staying if any(os.path.exists(f"{y}/{x}") for y in others))
        names = set(self._list(folder)).intersection(x for y in others for x in self._list(y))
        if staying is not None:
            below = (os.path.relpath(path, *self.tool.stores[:1] or ["."]) for path in staying)
            names &= {_GEM_VERSION.sub("", path) for path in below if "/" not in path}
        return sorted(names)

    def _list(self, folder: str) -> list[str]:
        return [_GEM_VERSION.sub("", x) for x in list_names(folder, *self.tool.stores[:1])]


def _ask(program: str, *arguments: str, variables: Variables) -> list[str]:
    """Nothing if the user lacks the program. Raises OSError."""
    import subprocess

    if not (path := shutil.which(program, path=variables["PATH"])):
        return []
    try:
        answer = subprocess.run(
            [path, *arguments],
            cwd="/",
            env=variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_ASKING_SECONDS,
            check=True,
        )
    except subprocess.SubprocessError:
        raise OSError(0, f"{path} fails on this machine") from None
    lines = os.fsdecode(answer.stdout).splitlines()
    return [line.partition(_MARK)[2] for line in lines if _MARK in line]


def _find_texs(variables: Variables) -> list[str]:
    question = "-expand-var", "\n".join(f"{_MARK}$TEXMF{x}" for x in ("HOME", "LOCAL", "DIST"))
    return _ask("kpsewhich", *question, variables=variables)


def _find_mavens(variables: Variables) -> list[str]:
    from econode.exec.system import maven

    return maven.find_folders(variables)


def _make_mavens_stand_ins() -> dict[str, bytes]:
    from econode.exec.system import maven

    return maven.make_stand_ins()


def _tell_maven(folders: Sequence[str]) -> Variables:
    """Maven refuses a file that came from a mirror which its settings lack, and those stay."""
    options = ["-Daether.enhancedLocalRepository.trackingFilename=_unused"]
    if " " not in folders[0] and not folders[0].endswith("/.m2/wrapper"):
        options.append(f"-Dmaven.repo.local={folders[0]}")
    return {"MAVEN_OPTS": " ".join(options)}


def _find_gradles(variables: Variables) -> list[str]:
    return [variables.get("GRADLE_USER_HOME") or os.path.expanduser("~/.gradle")]


def _by_asking(*command: str) -> Callable[[Variables], list[str]]:
    return lambda variables: _ask(*command, variables=variables)


def _join_in(name: str, folders: Sequence[str]) -> Variables:
    return {name: ":".join(folders)}


_TOOLS = (
    Tool(
        "R",
        "R Rscript",
        r".*\.([Rr]|Rmd|Rnw|Rproj)|NAMESPACE",
        _by_asking(
            "Rscript",
            "--default-packages=NULL",
            "-e",
            f"writeLines(paste0('{_MARK}', .libPaths()))",
        ),
        partial(_join_in, "R_LIBS"),
        takes_any_version=True,
    ),
    Tool(
        "Julia",
        "julia",
        r".*\.jl",
        _by_asking("julia", "--startup-file=no", "-e", f'println.("{_MARK}", DEPOT_PATH)'),
        partial(_join_in, "JULIA_DEPOT_PATH"),
        stores=("packages", "juliaup"),
        extras=("artifacts", "compiled", "environments", "registries"),
    ),
    Tool(
        "Maven",
        "mvn mvnw",
        r"pom\.xml",
        _find_mavens,
        _tell_maven,
        make_stand_ins=_make_mavens_stand_ins,
    ),
    Tool(
        "Gradle",
        "gradle gradlew",
        r"(build|settings)\.gradle(\.kts)?",
        _find_gradles,
        partial(_join_in, "GRADLE_USER_HOME"),
        stores=("caches/modules-2", "wrapper/dists", "jdks"),
    ),
    Tool(
        "Ruby",
        "ruby bundle rake rspec",
        r"Gemfile|Rakefile|.*\.(rb|gemspec)",
        _by_asking("ruby", "-e", f"Gem.path.each {{ |x| puts '{_MARK}' + x }}"),
        partial(_join_in, "GEM_PATH"),
        stores=("gems",),
        extras=("specifications", "extensions", "bundler", "plugins", "bin"),
        takes_any_version=True,
    ),
    Tool(
        "Perl",
        "perl prove",
        r"cpanfile|.*\.(pl|PL|pm)",
        _by_asking("perl", "-le", f"print '{_MARK}', $_ for @INC"),
        partial(_join_in, "PERL5LIB"),
        takes_any_version=True,
        is_handwritten=True,
    ),
    Tool(
        "TeX",
        "latex pdflatex xelatex lualatex latexmk",
        r".*\.tex",
        _find_texs,
        lambda folders: {"TEXMFHOME": folders[0]},
        takes_any_version=True,
        is_handwritten=True,
    ),
)


def find_libraries(
    argv: Sequence[str],
    root: str,
    working_folder: str,
    variables: Variables,
    warn: Callable[[str], None],
) -> list[ToolLibrary]:
    """Those of the tools that a project uses. `variables` must not come from the project."""
    search_path = (x for x in variables.get("PATH", "").split(":") if x.startswith("/"))
    outside = (x for x in search_path if not is_within(os.path.realpath(x), root))
    variables = {**variables, "PATH": ":".join(outside) or os.defpath}
    signs = find_signs(argv, root, working_folder, variables["PATH"])
    libraries = []
    for tool in _TOOLS:
        programs = set(tool.programs.split())
        is_named, is_called = bool(programs & signs.names), bool(programs & signs.calls)
        if not (is_named or is_called or any(map(re.compile(tool.sign).fullmatch, signs.files))):
            continue
        if tool.name == "R" and any(map(_has_renv, (working_folder, root))):
            continue
        try:
            found = (os.path.normpath(x) for x in tool.find(variables) if x.startswith("/"))
            folders = list(filter(os.path.isdir, dict.fromkeys(found)))
            own = [x for x in folders if _is_own(os.path.realpath(x), tool, root, variables)]
        except OSError as error:
            warn(f"your own packages for {tool.name} are unknown, and stay here: {error.strerror}")
            continue
        if own:
            libraries.append(ToolLibrary(tool, folders, own, is_named))
    return libraries


def _has_renv(folder: str) -> bool:
    """Whether a project has an R library of its own, which hides the user's."""
    return all(os.path.isfile(f"{folder}/{name}") for name in ("renv.lock", "renv/activate.R"))


def _is_own(folder: str, tool: Tool, root: str, variables: Variables) -> bool:
    """Whether a real folder has packages that come with neither the system nor the tool."""
    if is_within(folder, root, *(x for x in BASE_PARTS if x != "/var"), "/var/lib"):
        return False
    stores = [os.path.join(folder, x) for x in tool.stores] or [folder]
    if not (filled := {store: names for store in stores if (names := list_names(store))}):
        return False
    if _find_conda_prefix(folder):
        return any(not _list_condas(store).issuperset(names) for store, names in filled.items())
    programs = (shutil.which(x, path=variables["PATH"]) for x in tool.programs.split())
    bins = (os.path.dirname(os.path.realpath(x)) for x in programs if x)
    prefixes = (os.path.dirname(x) for x in bins if x.endswith("/bin"))
    return not is_within(folder, *(f"{prefix}/lib" for prefix in prefixes))


def _find_conda_prefix(folder: str) -> str:
    while (folder := os.path.dirname(folder)) != "/":
        if os.path.isdir(f"{folder}/conda-meta"):
            return folder
    return ""


def _list_condas(folder: str) -> set[str]:
    """The names that conda's packages have put into a real folder."""
    if not (prefix := _find_conda_prefix(folder)):
        return set()
    below = os.fsencode(os.path.relpath(folder, prefix))
    listed = re.compile(rb'"%b/([^/"]+)' % re.escape(below))
    names: set[bytes] = set()
    for record in glob.glob("conda-meta/*.json", root_dir=prefix):
        with open(os.path.join(prefix, record), "rb") as file:
            names.update(listed.findall(file.read()))
    return set(map(os.fsdecode, names))
