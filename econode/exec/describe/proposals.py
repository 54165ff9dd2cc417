"""Proposes what a command names, and has at home: cached models, and the packages of tox or nox.

A proposal goes only after a yes on a terminal. Each `exec` loads this, so it imports little.
"""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice

from econode.exec.folders.scope import Extra, ExtraKind, is_within
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats.container_paths import find_mount_obstacle
from econode.exec.formats.manifest import list_parents
from econode.exec.link import explain
from econode.machine.cache_folder import find_model_cache
from econode.project.languages import TEST_RUNNERS

_MODELS_MAX = 5
_FILES_MAX = 32
_WORDS_MAX = 2_000
_FILE_BYTES_MAX = 1 << 20
_WORD = re.compile(rb"[\w.+/-]+")
_IMPLIED_OWNER = b"sentence-transformers/"
"""That library adds its own name to a model that has no owner."""
_STARTERS = (b".sh", b".bash", b"Makefile", b"makefile")
"""The ends of the names of files that mostly start other files."""


def propose_named(consent: FolderConsent, argv: Sequence[str]) -> None:
    """Add to `consent.proposed`. It reads the command's files only if there is anything to find."""
    models = _list_cached_models()
    runners = dict(_list_runners(consent))
    if not (models or runners):
        return
    words = dict.fromkeys(_list_words(argv, consent.working_folder))
    typed = consent.make_scope(())
    covered = (consent.widest_root, *typed.list_paths(ExtraKind.INCLUDE))
    named = {models[word]: os.fsdecode(word) for word in words if word in models}
    usable = [x for x in named if not (is_within(x, *covered) or _is_unmountable(x))]
    consent.propose_models({Extra(ExtraKind.INCLUDE, x): named[x] for x in usable[:_MODELS_MAX]})
    for program in runners.keys() & set(map(os.path.basename, words)):
        if not typed.allows_dependencies(runners[program]) and _has_packages(runners[program]):
            consent.propose([Extra(ExtraKind.DEPENDENCIES, runners[program])])


def _is_unmountable(path: bytes) -> bool:
    return bool(find_mount_obstacle(os.fsdecode(path)))


def _list_cached_models() -> dict[bytes, bytes]:
    """The folder of each model in Hugging Face's cache, by the names under which it is loaded."""
    cache = find_model_cache()
    models: dict[bytes, bytes] = {}
    with suppress(OSError):
        for folder in sorted(os.listdir(cache)):
            # A failed download leaves a folder without a snapshot.
            if folder.startswith(b"models--") and os.path.isdir(
                b"%b/%b/snapshots" % (cache, folder)
            ):
                name = folder.removeprefix(b"models--").replace(b"--", b"/")
                models[name] = os.path.join(cache, folder)
                models.setdefault(name.removeprefix(_IMPLIED_OWNER), models[name])
    return models


def _list_runners(consent: FolderConsent) -> Iterator[tuple[bytes, bytes]]:
    """Each runner's program with its folders in the project, the nearest last."""
    for folder in reversed((consent.working_folder, *list_parents(consent.working_folder))):
        for name in TEST_RUNNERS if is_within(folder, consent.widest_root) else ():
            if os.path.isdir(path := os.path.join(folder, name)):
                yield name.removeprefix(b"."), path


def is_ignored(folder: bytes) -> bool:
    """Whether an ignore file names a folder. Raises Problem."""
    from econode.project.ignoring import IgnoreVerdict, load_ignore_rules  # slow to import

    with explain():
        return (
            load_ignore_rules(os.path.dirname(folder)).judge(folder, True) is IgnoreVerdict.IGNORED
        )


def _has_packages(folder: bytes) -> bool:
    from econode.project.wheelhouse import list_installed  # slow to import

    return not is_ignored(folder) and bool(list_installed(folder))


def _list_words(argv: Sequence[str], working_folder: bytes) -> Iterator[bytes]:
    """The words of a command, of the text files that it names, and of those that its scripts do."""
    arguments = list(map(os.fsencode, argv))
    words = _WORD.findall(b" ".join(arguments))
    yield from words
    waiting = [*arguments, *_list_file_names(words)]
    seen: set[bytes] = set()
    for name in islice(waiting, _WORDS_MAX):  # the list grows meanwhile
        path = os.path.normpath(os.path.join(working_folder, name))
        if path in seen or len(seen) >= _FILES_MAX or not os.path.isfile(path):
            continue
        seen.add(path)
        words = _WORD.findall(_read_text(path))
        yield from words
        if path.endswith(_STARTERS):
            waiting += _list_file_names(words)


def _list_file_names(words: Sequence[bytes]) -> Iterator[bytes]:
    for previous, word in zip((b"", *words), words, strict=False):
        if previous == b"-m":
            module = word.replace(b".", b"/")
            yield from (module + b".py", module + b"/__main__.py")
        yield from (b"Makefile", b"makefile") if word == b"make" else (word,)


def _read_text(path: bytes) -> bytes:
    with suppress(OSError), open(path, "rb") as file:
        head = file.read(4_096)
        return b"" if b"\0" in head else head + file.read(_FILE_BYTES_MAX)
    return b""
