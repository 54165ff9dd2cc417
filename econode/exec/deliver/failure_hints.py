"""Explains a failed command by the files that stayed at home. The seller learns nothing of it."""

import os
import re
from collections.abc import Iterator, Sequence

from econode.exec.display import Display
from econode.exec.environments.conda.program_packages import advise_options, suggest_option
from econode.exec.folders.git.git_stand_in import SEND_HISTORY, list_repositories
from econode.exec.folders.scope import ExtraKind, holds_home, is_within
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats.container_paths import HOME, is_system_path
from econode.exec.formats.manifest import list_parents
from econode.exec.pack.dependencies import list_runner_folders
from econode.exec.pack.notices import Notices
from econode.exec.pack.payload import SellerPayload
from econode.exec.place.candidates import make_advice
from econode.machine.cache_folder import find_model_cache
from econode.project.filtering import Omission, judge_name
from econode.text.wording import Text, flag

_PATH_WORDS = (
    re.compile(rb"""[^\s'"`=,;:<>|&()\[\]\0]+"""),
    re.compile(rb"""['"]([^'"\n\0]+)['"]"""),
)
_MISSING_PROGRAM = re.compile(
    rb"(?m): ([\w.+-]+): (?:command )?not found\r?$|^make\S*: ([\w.+-]+): No such file"
)
_MISSING_PARTS = {
    rb"Can't locate \S+\.pm in @INC": ("Perl lacks a module", ["perl"], "has the core ones"),
    rb"CMAKE_(MAKE_PROGRAM is|C(XX)?_COMPILER) not set": (
        "the partner has no tools for CMake",
        ["make", "c-compiler", "cxx-compiler"],
        "brings them",
    ),
}
_NO_REPOSITORY = re.compile(rb"not a git repository|historystayedhome")
_NO_PACKAGE = re.compile(rb"No matching distribution found|was not found in the cache")
_SYSTEM_FOLDERS = (b"/dev", b"/etc", b"/proc", b"/run", b"/sys")


class FailureHints(Notices):
    """The lines about a shipment whose command has failed."""

    def explain_failure(
        self, output: bytes, has_image: bool = False, installations: Sequence[bytes] = ()
    ) -> Iterator[Text]:
        """Name the paths in a failed command's output that exist here, but did not go.

        The `installations` have gone with the system.
        """
        words = {word for pattern in _PATH_WORDS for word in pattern.findall(output)}
        paths = {self._to_path(_to_local(word)) for word in words if word.strip(b"./")}
        paths = {path for path in paths if not is_within(path, *installations)}
        causes = {path: cause for path in paths if (cause := self._explain_absence(path))}
        if causes:
            reasons = self._names.summarize_reasons(causes)
            yield "the output names what exists here, but did not go: " + reasons
        if unsent := self._list_unsent_dependencies():
            options = self._names.list_includes(unsent)
            yield "your installed packages did not go. To send them: " + options
        if _NO_PACKAGE.search(output) and (folders := list_runner_folders(self._scope)):
            yield (
                f"the partner has got only the packages in {self._names.list_each(folders)};"
                " run that environment or session here once, to install the others"
            )
        yield from self._explain_missing_programs(output, has_image)
        if _NO_REPOSITORY.search(output) and list_repositories(self._scope.root, self._scan):
            yield "git's history did not go. " + SEND_HISTORY
        if b"huggingface" in output.lower() and (models := self._find_unsent_models(output)):
            options = self._names.list_includes(models)
            yield "your cache of Hugging Face did not go. To send it: " + options

    def _explain_missing_programs(self, output: bytes, has_image: bool) -> Iterator[Text]:
        root = os.fsdecode(self._consent.widest_root)
        if missing := _MISSING_PROGRAM.search(output):
            program = (missing[1] or missing[2]).decode()
            if program in ("docker", "podman"):
                remedy: Text = flag("--image") + " runs a command in an image"
                yield "a partner runs no container engine; " + remedy
            elif has_image:
                yield f"the image has no program {program}"
            elif remedy := suggest_option(program, root):
                yield f"the partner has no program {program}; " + remedy
        for pattern, (cause, programs, effect) in _MISSING_PARTS.items():
            if not has_image and re.search(pattern, output):
                options, versions = advise_options(programs, root)
                yield f"{cause}; " + options + f" {effect}{versions}"

    def _list_unsent_dependencies(self) -> list[bytes]:
        extras = {*self._scan.wanted.values(), *self._consent.proposed} - self._scope.extras
        return sorted(path for kind, path in extras if kind is ExtraKind.DEPENDENCIES)

    def _explain_absence(self, path: bytes) -> Text:
        location = os.path.join(self._scope.root, path)
        if path in self._scan.included or not os.path.exists(location):
            return ""
        lineage = (path, *list_parents(path))
        for part in lineage:
            if part in self._scan.wanted and self._scan.left[part] is not Omission.SECRET:
                return flag("--include", self._name_include(part)) + " sends it"
            if omission := self._scan.left.get(part):
                return "" if omission is Omission.ENVIRONMENT else omission.value
        if not path.startswith(b"/") or is_within(self._scope.root, path) or _is_provided(path):
            return ""
        # The output is the seller's text, so it must not talk the user into sending a secret.
        if Omission.SECRET in map(judge_name, path.split(b"/")):
            return Omission.SECRET.value
        if is_within(path, self._consent.widest_root):
            return flag("--root", self._names.to_argument(self._consent.widest_root)) + " sends it"
        return flag("--include", self._names.to_argument(path)) + " sends it"

    def _find_unsent_models(self, output: bytes) -> list[bytes]:
        """The cached models that the command, its script or its output names; else all."""
        cache = find_model_cache()
        if not os.path.isdir(cache):
            return []
        text = output + os.fsencode(" ".join(self._argv))
        for script in filter(os.path.isfile, self._argv):
            if os.access(script, os.R_OK):
                with open(script, "rb") as file:
                    text += file.read(1 << 20)
        cached = (cache + b"/" + name for name in sorted(os.listdir(cache)) if b"--" in name)
        unsent = [model for model in cached if model not in self._scan.included]
        named = [model for model in unsent if model.rpartition(b"--")[2] in text]
        return named or ([cache] if unsent and cache not in self._scan.included else [])


def explain_systems(
    display: Display, consent: FolderConsent, payloads: Sequence[SellerPayload], output: bytes = b""
) -> None:
    """Say how the system in which a command has failed at these sellers differs from home's."""
    if line := make_advice(consent, (each.candidate for each in payloads)).explain_failure():
        display.print_status_once(line)
    if system := next((each.system for each in payloads if each.system), None):
        for line in system.explain_failure(output):
            display.print_status_once(line)


def _is_provided(location: bytes) -> bool:
    """Whether a seller has its own version of a path, as of the system's or an environment's."""
    if is_system_path(os.fsdecode(location)) or is_within(location, *_SYSTEM_FOLDERS):
        return True
    if location in (b"/tmp", b"/var/tmp") or holds_home(location):
        return True
    folders = (location, *list_parents(location))
    marks = (b"/bin/python3", b"/conda-meta")
    return any(os.path.exists(folder + mark) for folder in folders for mark in marks)


def _to_local(word: bytes) -> bytes:
    """A word without a sentence's full stop, and with `~` for the container's home directory."""
    return word.removesuffix(b".").replace(HOME.encode(), b"~", 1)
