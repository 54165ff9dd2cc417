"""Takes along the image of `--image`. Its tree goes as a part of the included files."""

import os
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from econode.exec.asking import describe_files
from econode.exec.display import YES, Display
from econode.exec.environment import Environment
from econode.exec.options import Options
from econode.exec.paths import join_few
from econode.folders.consent import Consent
from econode.folders.scope import Extra, ExtraKind
from econode.formats.commands.container_paths import REPLACED_ETC_FILES
from econode.formats.commands.manifest import Entry, Kind
from econode.images import screening
from econode.images.cache import Image, open_image
from econode.images.flattening import NO_CONTENT
from econode.images.sources import find_source
from econode.images.unpacking import BadImage
from econode.problem import Problem

_FOLDER = b".image"
"""The folder of the image's tree in the manifest of included files."""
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
        self._opened: dict[str, tuple[Image, Path]] = {}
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

    def open(self, machine: str) -> Image:
        """The image for a processor; for any, if that is empty."""
        if machine not in self._opened:
            line = f"reading the image {self._options.image}, once"
            with self._explain():
                self._opened[machine] = open_image(
                    self._source, machine, self._cleanup, lambda: self._display.print_status(line)
                )
        return self._opened[machine][0]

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

    def add_to(self, environment: Environment, machine: str) -> None:
        image = self.open(machine)
        variables, secret_names = screening.split_variables(image)
        secret_files = screening.list_secret_files(image)
        self._name_withheld(secret_names, secret_files)
        variables.pop("HOME", None)  # nothing could be written there
        environment.variables = variables | environment.variables
        environment.image = _FOLDER
        entries = environment.entries
        entries[_FOLDER] = Entry(_FOLDER, Kind.FOLDER)
        contents = os.fsencode(self._opened[machine][1])
        withheld = tuple(path + b"/" for path in secret_files)
        for entry, number in image.files:
            if withheld and (entry.path + b"/").startswith(withheld):
                continue
            path = _FOLDER + b"/" + entry.path
            entries[path] = Entry(path, entry.kind, entry.content, entry.mode, entry.modified_ns)
            if number != NO_CONTENT:
                environment.locations[path] = b"%b/%d" % (contents, number)
        for point in _MOUNT_POINTS:
            path = _FOLDER + b"/" + point.path
            parent = entries.get(os.path.dirname(path))
            if parent is not None and parent.kind is Kind.FOLDER:
                entries.setdefault(path, Entry(path, point.kind, mode=point.mode))
        if self._options.uses_entry_point:
            environment.entry_point = tuple(_anchor(image.settings.entrypoint, image))

    def _name_withheld(self, variables: list[str], files: list[bytes]) -> None:
        say = self._display.print_status_once
        if names := ", ".join(x for x in variables if x not in self._options.variables):
            remedy = "--env NAME=VALUE sends one"
            say(f"these variables of the image stay here, as supposed secrets: {names}. {remedy}")
        if paths := join_few([f"/{os.fsdecode(path)}" for path in files]):
            say(f"these files of the image stay here, as supposed secrets: {paths}")

    def add_own_command(self) -> Options:
        """The options with the image's own command, for a user who has typed none."""
        image = self.open("")
        argv = _anchor([*(image.settings.entrypoint or ()), *(image.settings.cmd or ())], image)
        if not (argv and argv[0]):
            detail = f"the image {self._options.image} has no command of its own"
            raise Problem("bad-image", detail, remedy="write one after --")
        return replace(self._options, argv=argv, uses_entry_point=False)


def _anchor(words: list[str] | None, image: Image) -> list[str]:
    """A run starts in the project, so words that name files of the image's WORKDIR get its path."""
    folder = image.settings.working_dir or "/"
    paths = [os.path.normpath(os.path.join("/", folder, word)) for word in words or ()]
    wanted = {os.fsencode(path[1:]) for path in paths}
    files = {x.path for x, _ in image.files if x.path in wanted and x.kind is Kind.FILE}
    return [
        path if os.fsencode(path[1:]) in files and (index or "/" in word) else word
        for index, (word, path) in enumerate(zip(words or (), paths, strict=True))
    ]
