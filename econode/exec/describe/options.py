"""The options of a command at a seller."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from econode.folders.scope import ExtraKind
from econode.formats.commands.queue_messages import NO_BID
from econode.problem import Problem
from econode.text.quantities import Unclear, read_size

_MEMORY_BYTES_MIN = 16 << 20


class PortPair(NamedTuple):
    local: int
    remote: int


@dataclass(frozen=True, kw_only=True)
class Options:
    argv: Sequence[str]
    on: str | None
    """The names of the allowed sellers, with commas between them."""
    cores: int | None
    memory_bytes: int
    variables: dict[str, str]
    budget: int | None
    paths: list[tuple[ExtraKind, str]]
    """The arguments of --root, --include and --outputs."""
    has_fresh_cache: bool = False
    forgets: bool = False
    is_detached: bool
    each: str | None = None
    has_columns: bool = False
    after: str | None = None
    """The id of the job that this one follows, or a prefix of it."""
    resumes: bool = False
    shares_inputs: bool = False
    is_confirmed: bool
    gpus: int | None = None
    time_limit_s: int = 0
    bid: int = NO_BID
    has_terminal: bool = False
    ports: Sequence[PortPair] = ()
    may_retry: bool = False
    is_checked: bool = False
    tools: Sequence[str] = ()
    """The arguments of --with."""
    idle_s: int = 0
    """If set, the job is a workspace, which ends after so long without a step."""
    image: str = ""
    entry_point: str | None = None
    """The program in place of the image's entry point; empty for none."""
    system: bool | None = None
    """True for --system and False for --no-system. With None, the user's earlier answer counts."""
    uses_entry_point: bool = True
    """False if `argv` is the image's own command, which begins with its entry point."""
    typed_argv: Sequence[str] = ()
    """The command with its launcher, if `argv` has lost one."""


def read_memory(text: str | None, source: str) -> int:
    """The bytes of a size such as 8GiB; 0 for None. Raises Problem."""
    if text is None:
        return 0
    try:
        size = read_size(text)
    except Unclear as error:
        raise Problem("invalid-request", str(error), where=source) from None
    if size < _MEMORY_BYTES_MIN:
        detail = f"expected at least 16MiB, with a unit, got {text!r}"
        raise Problem("invalid-request", detail, where=source)
    return size


def list_paths(
    root: str | None, includes: Sequence[str], outputs: Sequence[str]
) -> list[tuple[ExtraKind, str]]:
    paths = [] if root is None else [(ExtraKind.ROOT, root)]
    paths += [(ExtraKind.INCLUDE, text) for text in includes]
    return paths + [(ExtraKind.OUTPUTS, text) for text in outputs]
