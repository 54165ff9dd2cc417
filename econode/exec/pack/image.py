"""Takes along the image of `--image`.

It goes by a listing, as a system does. For a seller of release 0.6.0, and for a detached job that
is small enough to move to another seller, its tree is a part of the included files instead.
"""

import os
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from econode.exec.describe.options import Options
from econode.exec.display import YES, Display, format_bytes
from econode.exec.pack.environment import (
    SNAPSHOT_BYTES_MAX,
    Environment,
    SystemFiles,
    explain_whole_copy,
)
from econode.exec.pack.image_part import ImagePart
from econode.exec.pack.question import describe_files
from econode.exec.path_names import join_few
from econode.folders.consent import Consent
from econode.folders.scope import Extra, ExtraKind
from econode.formats.commands.container_paths import REPLACED_ETC_FILES
from econode.formats.commands.manifest import Entry, Kind
from econode.formats.commands.messages import Done
from econode.formats.commands.revisions import SellerAbilities
from econode.formats.commands.system_messages import LISTINGS_FOLDER, System, SystemPart
from econode.images import screening
from econode.images.accounts import find_account
from econode.images.cache import OpenImage, open_image
from econode.images.flattening import NO_CONTENT
from econode.images.sources import find_source
from econode.images.unpacking import BadImage
from econode.machine.platforms import MACHINE
from econode.problem import Problem
from econode.schemas.commands import CommandBid

_FOLDER = b".image"
"""The folder of the image's tree in the manifest of included files."""
_SHELL_WORD = re.compile(
    r"""(?s)(?P<kept>\\.|'[^']*'|"(?:\\.|[^"\\])*"|(?<![^\s;&|(])(?:cd|pushd)\s.*)"""
    r"|(?<![^\s;&|(<])[\w.][\w./+-]*(?![^\s;&|)])"
)
"""A relative path in a line of shell. What is quoted, or follows a `cd`, is `kept` as it is."""
_MOUNT_POINTS = (
    *(Entry(b"etc/" + name.encode(), Kind.FILE, mode=0o644) for name in REPLACED_ETC_FILES),
    Entry(b"var/tmp", Kind.FOLDER),
)
"""A seller can mount /etc and /var in one piece each if they have these."""


class ImagePacker:
    """The image of one job, for each processor that a seller has. Methods raise Problem."""

    def __init__(self, options: Options, display: Display) -> None:
        self._options = options
        self._display = display
        self._cleanup = ExitStack()
        self._opened: dict[str, OpenImage] = {}
        with self._explain():
            self._source = find_source(options.image)
        self.extra = Extra(ExtraKind.IMAGE, os.fsencode(self._source.name))

    def close(self) -> None:
        self._cleanup.close()

    @contextmanager
    def _explain(self) -> Iterator[None]:
        lead = f"the image {self._options.image} cannot be used"
        try:
            yield
        except BadImage as error:
            raise Problem("bad-image", f"{lead}: {error.detail}", remedy=error.remedy) from None
        except OSError as error:
            where = os.fsdecode(error.filename or "")
            raise Problem("bad-image", f"{lead}: {error.strerror}", where=where) from None

    def open(self, machine: str) -> OpenImage:
        """The image for a processor; for any, if that is empty."""
        if machine not in self._opened:
            line = f"reading the image {self._options.image}, once"
            with self._explain():
                self._opened[machine] = open_image(
                    self._source, machine, self._cleanup, lambda: self._display.print_status(line)
                )
        return self._opened[machine]

    def check_room(self, terms: Done) -> None:
        """Refuse an image that must go whole and cannot fit, before it is read."""
        size = self._source.least_bytes
        room = terms.room_bytes
        if room is not None and size > room and explain_whole_copy(self._options, terms):
            detail = f"it has room for {format_bytes(room)}, and the image has {format_bytes(size)}"
            remedy = "have its owner free the disk or raise [storage] command_bytes_max"
            raise Problem("too-large", detail, remedy=remedy)

    def settle(self, consent: Consent, recipients: Mapping[str, str], machine: str) -> None:
        """Get the user's yes for the sellers that have not had this image. A no is not kept."""
        consent.proposed.add(self.extra)
        new = {x: y for x, y in recipients.items() if not consent.read_answers([x]).get(self.extra)}
        if not new:
            return
        image = self.open(machine)
        size = describe_files(sum(entry.kind is Kind.FILE for entry, _ in image.files), image.size)
        for name in new.values():
            line = f"the image {self._source.name} ({size}) goes to {name}, who can read it"
            self._display.print_status(line)
        question = "Send the image, also in later versions? [y/N]"
        may_ask = self._display.can_ask()
        if not (self._options.is_confirmed or (may_ask and self._display.ask(question) in YES)):
            raise Problem("not-confirmed", "the image was not sent", remedy="--yes agrees")
        consent.record(new, [self.extra], is_agreed=True)

    def add_to(self, environment: Environment, machine: str, bid: CommandBid, terms: Done) -> None:
        image = self.open(machine)
        with self._explain():
            account = find_account(image)
            secret_files = screening.list_secret_files(image, os.fsencode(account.home))
        variables, secret_names = screening.split_variables(image)
        self._name_withheld(secret_names, secret_files)
        variables.pop("HOME", None)  # the seller sets it, to a folder that can be written
        if _starts_tini(image):  # it is not process 1 here, and would warn of that in each run
            variables.setdefault("TINI_SUBREAPER", "1")
        environment.variables = variables | environment.variables
        environment.has_file = image.has_file
        if self._options.uses_entry_point:
            environment.entry_point = tuple(self._find_entry_point(image))
        if environment.entry_point and self._options.idle_s:
            self._display.print_status_once(
                "steps do not pass through the image's entry point, and so lack what it sets up:"
                f" begin a step with {shlex.join(environment.entry_point)[:200]} to get that"
            )
        files = _list_files(image, secret_files)
        is_current = SellerAbilities.from_revision(terms.revision).runs_systems
        may_move = self._options.is_detached and image.size <= SNAPSHOT_BYTES_MAX
        if is_current:
            environment.account = account
        elif image.settings.user or image.find(os.fsencode(account.home)):
            self._display.print_status_once(
                "a partner has an older release: it ignores the image's users and home directory"
            )
        if is_current and not may_move:
            with self._explain():
                part = ImagePart(image, files)
            reason = explain_whole_copy(self._options, terms)
            _add_listing(environment, part, SystemFiles([part], "the image", reason, bid))
        else:
            _add_as_included(environment, image, files)

    def _find_entry_point(self, image: OpenImage) -> list[str]:
        typed = self._options.entry_point
        words = _anchor(image.settings.entrypoint or [], image) if typed is None else [typed]
        return [] if words == [""] else words

    def _name_withheld(self, variables: list[str], files: list[bytes]) -> None:
        say = self._display.print_status_once
        if names := ", ".join(x for x in variables if x not in self._options.variables):
            remedy = "--env NAME=VALUE sends one"
            say(f"these variables of the image stay here, as supposed secrets: {names}. {remedy}")
        if paths := join_few([f"/{os.fsdecode(path)}" for path in files]):
            say(f"these files of the image stay here, as supposed secrets: {paths}")

    def add_own_command(self) -> Options:
        """The options with the image's own command, for a user who has typed none."""
        try:
            image = self.open(MACHINE)  # most sellers need this one, so it is read only once
        except Problem:
            image = self.open("")
        argv = self._find_entry_point(image)
        if self._options.entry_point is None:  # with Docker, too, the option drops CMD
            argv = _anchor([*argv, *(image.settings.cmd or ())], image)
        if not (argv and argv[0]):
            detail = f"the image {self._options.image} has no command of its own"
            raise Problem("bad-image", detail, remedy="write one after --")
        return replace(self._options, argv=argv, uses_entry_point=False)


def _starts_tini(image: OpenImage) -> bool:
    words = image.settings.entrypoint or image.settings.cmd or [""]
    return os.path.basename(words[0]).partition("-")[0] == "tini"


def _list_files(image: OpenImage, secret_files: list[bytes]) -> list[tuple[Entry, int]]:
    """The entries that go, each with the number of its content."""
    withheld = tuple(path + b"/" for path in secret_files)
    files = {
        entry.path: (entry, number)
        for entry, number in image.files
        if not (withheld and (entry.path + b"/").startswith(withheld))
    }
    for point in _MOUNT_POINTS:
        parent = files.get(os.path.dirname(point.path))
        if parent is not None and parent[0].kind is Kind.FOLDER:
            files.setdefault(point.path, (point, NO_CONTENT))
    return list(files.values())


def _add_listing(environment: Environment, part: ImagePart, files: SystemFiles) -> None:
    path = LISTINGS_FOLDER + b"/0"
    environment.entries[LISTINGS_FOLDER] = Entry(LISTINGS_FOLDER, Kind.FOLDER)
    environment.entries[path] = Entry(path, Kind.FILE, part.recipe, 0o644)
    environment.locations[path] = bytes(part.listing_file)
    parts = (SystemPart(part.target, part.recipe),)
    environment.system = System(parts, is_attended=not files.whole_copy_reason)
    environment.system_files = files


def _add_as_included(
    environment: Environment, image: OpenImage, files: list[tuple[Entry, int]]
) -> None:
    environment.image = _FOLDER
    environment.entries[_FOLDER] = Entry(_FOLDER, Kind.FOLDER)
    for entry, number in files:
        path = _FOLDER + b"/" + entry.path
        environment.entries[path] = Entry(
            path, entry.kind, entry.content, entry.mode, entry.modified_ns
        )
        if number != NO_CONTENT:
            environment.locations[path] = b"%b/%d" % (bytes(image.folder), number)


def _anchor(words: Sequence[str], image: OpenImage) -> list[str]:
    """A run starts in the project, so words that name files of the image's WORKDIR get its path."""
    folder = image.settings.working_dir or "/"

    def complete(word: str, is_program: bool) -> str:
        path = os.path.normpath(os.path.join("/", folder, word))
        is_searched = is_program and "/" not in word
        return path if not is_searched and image.has_file(os.fsencode(path)) else word

    def complete_in_line(found: re.Match[str]) -> str:
        if found["kept"]:
            return found[0]
        before = found.string[: found.start()].rstrip()
        if before.endswith(">"):  # the command writes this file, which only works in the project
            return found[0]
        path = complete(found[0], is_program=not before or before[-1] in ";&|(")
        return found[0] if path == found[0] else shlex.quote(path)

    return [
        _SHELL_WORD.sub(complete_in_line, word)
        if index > 1 and words[index - 1] == "-c" and words[index - 2].endswith("sh")
        else complete(word, is_program=not index)
        for index, word in enumerate(words)
    ]
