"""Takes along the image of `--image`.

It goes by a listing, as a system does. For a detached job that is small enough to move to another
seller, its tree is a part of the included files instead.
"""

import os
import shlex
from collections.abc import Mapping

from msgspec.structs import replace

from econode.exec.describe.image_source import JobImage
from econode.exec.describe.options import Options
from econode.exec.display import YES, Display
from econode.exec.folders.scope import Extra, ExtraKind
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats.container_paths import REPLACED_ETC_FILES
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.exec.formats.system_messages import LISTINGS_FOLDER, ListedSystem, SystemPart
from econode.exec.images import screening
from econode.exec.images.accounts import find_account
from econode.exec.images.cache import OpenImage
from econode.exec.images.flattening import NO_CONTENT
from econode.exec.pack.environment import (
    SNAPSHOT_BYTES_MAX,
    Environment,
    SystemFiles,
    make_files_part,
)
from econode.exec.pack.image_part import ImagePart
from econode.exec.pack.question import describe_files
from econode.exec.path_names import join_few
from econode.exec.place.candidates import Candidate
from econode.exec.place.vetting import explain_whole_copy
from econode.problem import Problem
from econode.text.wording import flag

_FOLDER = b".image"
"""The folder of the image's tree in the manifest of included files."""
_MOUNT_POINTS = (
    *(
        ManifestEntry(b"etc/" + name.encode(), EntryKind.FILE, mode=0o644)
        for name in REPLACED_ETC_FILES
    ),
    ManifestEntry(b"var/tmp", EntryKind.FOLDER),
)
"""A seller can mount /etc and /var in one piece each if they have these."""


def settle_image(
    display: Display,
    consent: FolderConsent,
    is_confirmed: bool,
    images: JobImage,
    recipients: Mapping[str, str],
    machine: str,
) -> None:
    """Get the user's yes for the sellers that have not had this image. A no is not kept.

    Raises Problem.
    """
    extra = Extra(ExtraKind.IMAGE, os.fsencode(images.source.name))
    consent.propose([extra])
    new = {x: name for x, name in recipients.items() if not consent.read_answers([x]).get(extra)}
    if not new:
        return
    image = images.open(machine)
    size = describe_files(sum(entry.kind is EntryKind.FILE for entry, _ in image.files), image.size)
    for name in new.values():
        line = f"the image {images.source.name} ({size}) goes to {name}, who can read it"
        display.print_status(line)
    question = "Send the image, also in later versions? [y/N]"
    if not (is_confirmed or (display.can_ask() and display.ask(question) in YES)):
        raise Problem("not-confirmed", "the image was not sent", remedy=flag("--yes") + " agrees")
    consent.record(new, [extra], is_agreed=True)


def pack_image(
    options: Options, display: Display, images: JobImage, candidate: Candidate
) -> Environment:
    """Raises Problem."""
    image = images.open(candidate.target.machine)
    with images.explain_errors():
        account = find_account(image)
        secret_files = screening.list_secret_files(image, os.fsencode(account.home))
    variables, secret_names = screening.split_variables(image)
    _name_withheld(display, [x for x in secret_names if x not in options.variables], secret_files)
    variables.pop("HOME", None)  # the seller sets it, to a folder that can be written
    if _starts_tini(image):  # it is not process 1 here, and would warn of that in each run
        variables.setdefault("TINI_SUBREAPER", "1")
    entry_point = tuple(images.find_entry_point(image)) if options.uses_entry_point else ()
    if entry_point and options.idle_s:
        display.print_status_once(
            "steps do not pass through the image's entry point, and so lack what it sets up:"
            f" begin a step with {shlex.join(entry_point)[:200]} to get that"
        )
    files = _list_files(image, secret_files)
    if not (options.is_detached and image.size <= SNAPSHOT_BYTES_MAX):
        with images.explain_errors():
            part = ImagePart(image, files)
        reason = explain_whole_copy(options, candidate.terms)
        tree = _pack_listing(part, SystemFiles([part], "the image", reason, candidate.bid))
    else:
        tree = _pack_as_included(image, files)
    return replace(
        tree,
        variables=variables,
        has_file=image.has_file,
        entry_point=entry_point,
        account=account,
    )


def _name_withheld(display: Display, variables: list[str], files: list[bytes]) -> None:
    say = display.print_status_once
    if names := ", ".join(variables):
        line = f"these variables of the image stay here, as supposed secrets: {names}. "
        say(line + flag("--env", "NAME=VALUE") + " sends one")
    if paths := join_few([f"/{os.fsdecode(path)}" for path in files]):
        say(f"these files of the image stay here, as supposed secrets: {paths}")


def _starts_tini(image: OpenImage) -> bool:
    words = image.settings.entrypoint or image.settings.cmd or [""]
    return os.path.basename(words[0]).partition("-")[0] == "tini"


def _list_files(image: OpenImage, secret_files: list[bytes]) -> list[tuple[ManifestEntry, int]]:
    """The entries that go, each with the number of its content."""
    withheld = tuple(path + b"/" for path in secret_files)
    files = {
        entry.path: (entry, number)
        for entry, number in image.files
        if not (withheld and (entry.path + b"/").startswith(withheld))
    }
    for point in _MOUNT_POINTS:
        parent = files.get(os.path.dirname(point.path))
        if parent is not None and parent[0].kind is EntryKind.FOLDER:
            files.setdefault(point.path, (point, NO_CONTENT))
    return list(files.values())


def _pack_listing(part: ImagePart, files: SystemFiles) -> Environment:
    listing = ManifestEntry(LISTINGS_FOLDER + b"/0", EntryKind.FILE, part.recipe, 0o644)
    parts = (SystemPart(part.target, part.recipe),)
    return replace(
        make_files_part([(listing, bytes(part.listing_file))]),
        system=ListedSystem(parts, is_attended=not files.whole_copy_reason),
        system_files=files,
    )


def _pack_as_included(image: OpenImage, files: list[tuple[ManifestEntry, int]]) -> Environment:
    entries = {_FOLDER: ManifestEntry(_FOLDER, EntryKind.FOLDER)}
    locations = {}
    for entry, number in files:
        path = _FOLDER + b"/" + entry.path
        entries[path] = ManifestEntry(
            path, entry.kind, entry.content, entry.mode, entry.modified_ns
        )
        if number != NO_CONTENT:
            locations[path] = b"%b/%d" % (bytes(image.folder), number)
    return Environment(entries=entries, locations=locations, image=_FOLDER)
