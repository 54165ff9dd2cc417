"""Finds and opens the image that `--image` names, and reads its own command."""

import os
import re
import shlex
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.images.cache import OpenImage, open_image
from econode.exec.images.sources import find_source
from econode.exec.images.unpacking import BadImage, OtherPlatform
from econode.exec.link import SellerLink
from econode.machine.platforms import MACHINE
from econode.problem import Problem

_SHELL_WORD = re.compile(
    r"""(?s)(?P<kept>\\.|'[^']*'|"(?:\\.|[^"\\])*"|(?<![^\s;&|(])(?:cd|pushd)\s.*)"""
    r"|(?<![^\s;&|(<])[\w.][\w./+-]*(?![^\s;&|)])"
)
"""A relative path in a line of shell. What is quoted, or follows a `cd`, is `kept` as it is."""


class JobImage:
    """The image of one job, for each processor that a seller has. Methods raise Problem."""

    def __init__(self, options: Options, display: Display) -> None:
        self._options = options
        self._display = display
        self._cleanup = ExitStack()
        self._opened: dict[str, OpenImage] = {}
        with self.explain_errors():
            self.source = find_source(options.image)

    def close(self) -> None:
        self._cleanup.close()

    @contextmanager
    def explain_errors(self, seller: SellerLink | None = None) -> Iterator[None]:
        """Only a processor that does not fit is the `seller`'s problem: another seller may do."""
        lead = f"the image {self._options.image} cannot be used"
        try:
            yield
        except BadImage as error:
            detail = f"{lead}: {error.detail}"
            if seller is not None and isinstance(error, OtherPlatform):
                raise seller.make_problem(detail, error.remedy) from None
            raise Problem("bad-image", detail, remedy=error.remedy) from None
        except OSError as error:
            where = os.fsdecode(error.filename or "")
            raise Problem("bad-image", f"{lead}: {error.strerror}", where=where) from None

    def open(self, machine: str, seller: SellerLink | None = None) -> OpenImage:
        """The image for a processor; for any, if that is empty."""
        if machine not in self._opened:
            line = f"reading the image {self._options.image}, once"
            with self.explain_errors(seller):
                self._opened[machine] = open_image(
                    self.source, machine, self._cleanup, lambda: self._display.print_status(line)
                )
        return self._opened[machine]

    def find_entry_point(self, image: OpenImage) -> list[str]:
        typed = self._options.entry_point
        words = _anchor(image.settings.entrypoint or [], image) if typed is None else [typed]
        return [] if words == [""] else words

    def _open_any(self) -> OpenImage:
        try:
            return self.open(MACHINE)  # most sellers need this one, so it is read only once
        except Problem:
            return self.open("")

    def read_entry_point(self) -> list[str]:
        """The words that will stand before the command."""
        return self.find_entry_point(self._open_any()) if self._options.uses_entry_point else []

    def add_own_command(self) -> Options:
        """The options with the image's own command, for a user who has typed none."""
        image = self._open_any()
        argv = self.find_entry_point(image)
        if self._options.entry_point is None:  # with Docker, too, the option drops CMD
            argv = _anchor([*argv, *(image.settings.cmd or ())], image)
        if not (argv and argv[0]):
            detail = f"the image {self._options.image} has no command of its own"
            raise Problem("bad-image", detail, remedy="write one after --")
        return replace(self._options, argv=argv, uses_entry_point=False)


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
