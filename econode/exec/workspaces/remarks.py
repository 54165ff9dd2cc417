"""Words what a step must say about the files that it was given."""

from collections.abc import Collection, Iterator

from econode.exec.folders.reconciling import is_changed, list_replaced
from econode.exec.folders.workspace_files import Displaced, Edits
from econode.exec.formats.manifest import EntryKind, list_parents
from econode.exec.path_names import PathNames
from econode.project.filtering import RESULTS_FOLDER, Omission
from econode.text.wording import Text

_UNNAMED = (Omission.EDITOR, Omission.IGNORED, Omission.ENVIRONMENT)


def describe_edits(
    names: PathNames, edits: Edits, displaced: Displaced, unwritten: Collection[bytes]
) -> Iterator[Text]:
    yield from _describe_start(names, edits)
    if displaced.held:
        paths = names.summarize({held.entry.path for held in displaced.held})
        yield (
            f"changed on both sides: {paths}. The workspace now has your"
            f" version, and its own is held in {RESULTS_FOLDER}"
        )
    if displaced.lost:
        paths = names.summarize(displaced.lost)
        yield f"your edits have removed these, which only the workspace had: {paths}"
    if unwritten:
        yield (
            f"the workspace cannot take your edits of {names.summarize(unwritten)}. They go with"
            " the next step after one that makes their folders writable"
        )
    if edits.stale:
        reasons = {path: _explain_withheld(path, edits) for path in edits.stale}
        line = "the workspace still has older versions of these, since yours stay here: "
        yield line + names.summarize_reasons(reasons)
    if edits.diverged:
        paths = names.summarize(edits.diverged)
        yield f"a step has changed the workspace's {paths}, so your commits no longer go there"
    if named := {x: why.value for x, why in edits.withheld.items() if why not in _UNNAMED}:
        yield "staying here: " + names.summarize_reasons(named)


def _describe_start(names: PathNames, edits: Edits) -> Iterator[Text]:
    """Held results that hide a file of the user's are named at each step, and others once."""
    entries, overlay = edits.scan.entries, edits.common.overlay
    written = {entry.path: entry for entry in edits.entries}
    kept = overlay.keys() - list_replaced(overlay, written)
    hiding = {x for x in kept & entries.keys() if is_changed(entries[x], overlay[x])}
    files = {path for path in kept if overlay[path].kind is not EntryKind.FOLDER}
    if paths := files if edits.is_first else files & hiding:
        yield (
            f"this workspace continues from held results: {names.summarize(paths)}. To begin the"
            f" next one from your own files, delete them in {RESULTS_FOLDER}"
        )
    if not edits.is_first:
        return
    if (git := entries.get(b".git")) and git.kind is EntryKind.FILE:
        yield "git does not work there, since .git only points to a repository that stays here"
    if git and git.kind is EntryKind.FOLDER and Omission.SECRET in edits.scan.left.values():
        yield "whatever you have committed has gone with .git, even of the files that stay here"


def _explain_withheld(path: bytes, edits: Edits) -> str:
    left = edits.scan.left
    reasons = (left[each] for each in (path, *list_parents(path)) if each in left)
    return next(reasons, Omission.GENERATED).value
