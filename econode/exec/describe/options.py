"""The one description of a command, with each of its options and their illegal combinations.

The command line, Python, MCP and HTTP derive their parameters from these declarations. After a
change, `make generate` rewrites `CommandOptions` and the manual's pages.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields

from econode.exec.describe import forms
from econode.exec.describe.forms import NAME, SWITCH, TEXT, TEXTS, Form, PortPair, count
from econode.exec.describe.option import Interface, NotOffered, OfferedOption, Option, option
from econode.schemas.commands import ON_CHARS_MAX
from econode.text.wording import flag

_OWNERS_CHOICE = NotOffered("the owner chooses the folder and the partners")
_OWNERS_FILES = NotOffered("an agent chooses nothing that goes from this machine")
_NO_MACHINE = NotOffered("HTTP never reads the node's machine")
_NO_PROJECT = NotOffered("the caller uploads the files, and judges the results")
_NEEDS_ATTENDANT = NotOffered("a process at the project must attend it")
_NEEDS_PERSON = NotOffered("it serves a person at a terminal")
_WORKSPACE_PORTS = NotOffered("only Python's workspaces forward ports")
_OWNERS_BID = NotOffered("only a person outbids others")
_UPKEEP = NotOffered("it is the owner's upkeep")
_HAS_SUMMARY = NotOffered("its results are data already")
_AGENT_REPEATS = NotOffered("the caller can cancel or repeat a command")
_AGENT_LISTS = NotOffered("an agent lists the inputs that it wants")
_ENV_ANSWERS = NotOffered("with `env`, even an empty one, all other variables stay")
_EACH = flag("--each")


@dataclass(frozen=True, kw_only=True)
class Options:
    """A command, as its `interface` was given it."""

    argv: Sequence[str]
    interface: Interface = Interface.CLI
    idle_s: int = 0
    """If set, the job is a workspace, which ends after so long without a step."""
    typed_argv: Sequence[str] = ()
    """The command with its launcher, if `argv` has lost one."""
    uses_entry_point: bool = True
    """False if `argv` is the image's own command, which begins with its entry point."""
    has_explicit_variables: bool = False
    """Whether a program has given `variables`, even empty ones. All others then stay at home."""

    on: str | None = option(
        None,
        "Run only at this partner, or these: bob,cy.",
        NAME,
        cli="--on",
        python="on",
        mcp=_OWNERS_CHOICE,
        http=OfferedOption("on", Form(str, {"min_length": 1, "max_length": ON_CHARS_MAX})),
        metavar="PEER",
    )
    cores: int | None = option(
        None,
        "The cores to reserve.",
        count(1, 512),
        cli="--cores",
        python="cores",
        mcp="cores",
        http="cores",
        if_omitted="borrow idle ones; in a sweep, 1",
    )
    memory_bytes: int = option(
        0,
        "The memory to reserve.",
        forms.SIZE,
        cli="--memory",
        python="memory",
        mcp="memory",
        http=OfferedOption("memory_bytes", forms.BYTES),
        metavar="SIZE",
    )
    gpus: int | None = option(
        None,
        "The GPUs to reserve.",
        count(0, 64),
        cli="--gpus",
        python="gpus",
        mcp="gpus",
        http=OfferedOption("gpus", count(0, 64), default=0),
        if_omitted="all granted; in a sweep, 1",
    )
    time_limit_s: int = option(
        0,
        "Send TERM after this run time, and kill a minute later.",
        forms.SECONDS,
        cli=OfferedOption("--time", forms.DURATION),
        python="time_limit",
        mcp=_AGENT_REPEATS,
        http="time_limit_s",
        metavar="DURATION",
    )
    may_retry: bool = option(
        False,
        "Continue from its files after a partner's reboot or failure.",
        SWITCH,
        cli="--retry",
        python="retry",
        mcp=_AGENT_REPEATS,
        http=_AGENT_REPEATS,
    )
    is_checked: bool = option(
        False,
        "Also run it at another owner's machine, and compare first.",
        SWITCH,
        cli="--check",
        python="verify",
        mcp="check",
        http=_NEEDS_ATTENDANT,
    )
    bid: int | None = option(
        None,
        "Bid so many times the rate for the next turn. [2]",
        forms.MULTIPLE,
        cli="--urgent",
        python=_OWNERS_BID,
        mcp=_OWNERS_BID,
        http=_OWNERS_BID,
        metavar="[MULTIPLE]",
    )
    """In percent of the rate."""
    has_terminal: bool = option(
        False,
        "Give it a terminal, as for a shell.",
        SWITCH,
        cli="--tty",
        python=_NEEDS_PERSON,
        mcp=_NEEDS_PERSON,
        http=_NEEDS_PERSON,
        short="-t",
    )
    ports: Sequence[PortPair] = option(
        (),
        "Forward its port to this machine.",
        forms.PORTS,
        cli="--port",
        python=_WORKSPACE_PORTS,
        mcp=_WORKSPACE_PORTS,
        http=_WORKSPACE_PORTS,
        metavar="[HERE:]PORT",
    )
    variables: Mapping[str, str] = option(
        {},
        "Send these environment variables.",
        forms.VARIABLES,
        cli=OfferedOption("--env", forms.ASSIGNMENTS),
        python="env",
        mcp="env",
        http=OfferedOption("env", forms.BOUNDED_VARIABLES, default={}),
        metavar="NAME[=VALUE]",
    )
    kept_variables: Sequence[str] = option(
        (),
        "Run without this variable of yours, although the code names it.",
        forms.VARIABLE_NAMES,
        cli="--no-env",
        python=_ENV_ANSWERS,
        mcp=_ENV_ANSWERS,
        http=_NO_MACHINE,
        metavar="NAME",
    )
    tools: Sequence[str] = option(
        (),
        "Bring a missing program from conda-forge: make, r-base.",
        TEXTS,
        cli="--with",
        python="tools",
        mcp=OfferedOption("tools", TEXTS, default=()),
        http=OfferedOption("tools", forms.BOUNDED_TEXTS, default=()),
        metavar="PACKAGE",
    )
    system: bool | None = option(
        None,
        "Run in a copy of this machine's system, which the partner can read, or in the partner's.",
        SWITCH,
        cli="--system/--no-system",
        python="system",
        mcp=_OWNERS_FILES,
        http=_NO_MACHINE,
        if_omitted="as answered before",
    )
    image: str = option(
        "",
        "Run in this image: one of Docker or Podman, an OCI layout or an archive.",
        NAME,
        cli="--image",
        python="image",
        mcp=_OWNERS_FILES,
        http=_NO_MACHINE,
        metavar="NAME|PATH",
    )
    entry_point: str | None = option(
        None,
        "With " + flag("--image") + ": replace its entry point; '' removes it.",
        TEXT,
        cli="--entrypoint",
        python="entrypoint",
        mcp=_OWNERS_FILES,
        http=_NO_MACHINE,
        metavar="PROGRAM",
    )
    budget: int | None = option(
        None,
        "The most credits to spend.",
        count(0, 1 << 50),
        cli="--budget",
        python="budget",
        mcp="budget",
        http="budget",
    )
    root: str | None = option(
        None,
        "Send this folder, and start in the current one.",
        TEXT,
        cli="--root",
        python="root",
        mcp=_OWNERS_CHOICE,
        http=_NO_PROJECT,
        metavar="FOLDER",
    )
    includes: Sequence[str] = option(
        (),
        "Also send a hidden path, a link's target, or (read-only) an outside path.",
        TEXTS,
        cli="--include",
        python="include",
        mcp=_OWNERS_FILES,
        http=_NO_PROJECT,
        metavar="PATH",
    )
    outputs: Sequence[str] = option(
        (),
        "Let it write, replace and delete any data in this folder.",
        TEXTS,
        cli="--outputs",
        python="outputs",
        mcp=NotOffered("only the owner accepts held files"),
        http=_NO_PROJECT,
        metavar="FOLDER",
    )
    is_detached: bool = option(
        False,
        "Return once the partner has everything. The command goes on.",
        SWITCH,
        cli="--detach",
        python="detach",
        mcp="detach",
        http=NotOffered("its commands are always detached"),
    )
    after: Sequence[str] = option(
        (),
        "Start when this job has succeeded, from its files.",
        forms.JOBS,
        cli=OfferedOption("--after", forms.TYPED_JOBS),
        python="after",
        mcp="after",
        http=OfferedOption("after", forms.JOB),
        metavar="JOB",
    )
    each: str | Sequence[str] | None = option(
        None,
        "Run once for each matching file, or for each line of a file. The placeholders"
        " are {}, {.}, {/}, {//}, {/.} and {#}.",
        forms.INPUTS,
        cli=OfferedOption("--each", TEXT),
        python="each",
        mcp="each",
        http=_NEEDS_ATTENDANT,
        metavar="PATTERN|FILE",
    )
    """A pattern, a file, or the inputs themselves."""
    has_columns: bool = option(
        False,
        "With " + _EACH + ": read a CSV or TSV table, and fill {1} and {name}.",
        SWITCH,
        cli="--columns",
        python="columns",
        mcp=_AGENT_LISTS,
        http=_NEEDS_ATTENDANT,
    )
    resumes: bool = option(
        False,
        "With " + _EACH + ": skip the inputs that have succeeded.",
        SWITCH,
        cli="--resume",
        python="resume",
        mcp=_AGENT_LISTS,
        http=_NEEDS_ATTENDANT,
    )
    after_edit: str | None = option(
        None,
        "With " + flag("--resume") + ": what becomes of the finished inputs if files have changed.",
        forms.REDO_OR_KEEP,
        cli="--after-edit",
        python="after_edit",
        mcp=_AGENT_LISTS,
        http=_NEEDS_ATTENDANT,
        if_omitted="ask, or refuse without a terminal",
        metavar="redo|keep",
    )
    shares_inputs: bool = option(
        False,
        "With " + _EACH + ": let every run see all inputs.",
        SWITCH,
        cli="--all-inputs",
        python="all_inputs",
        mcp=_OWNERS_FILES,
        http=_NEEDS_ATTENDANT,
    )
    has_fresh_cache: bool = option(
        False,
        "Empty the project's ~/.cache at the partner first.",
        SWITCH,
        cli="--fresh-cache",
        python=_UPKEEP,
        mcp=_UPKEEP,
        http=_UPKEEP,
    )
    forgets: bool = option(
        False,
        "Run nothing; have partners delete all of this project.",
        SWITCH,
        cli="--forget",
        python=_UPKEEP,
        mcp=_UPKEEP,
        http=_UPKEEP,
    )
    is_confirmed: bool = option(
        False,
        "Agree that a partner can read the current folder, and ask nothing.",
        SWITCH,
        cli="--yes",
        python="yes",
        mcp=_OWNERS_CHOICE,
        http=_NO_PROJECT,
        short="-y",
    )
    is_dry_run: bool = option(
        False,
        "Only list what would be sent.",
        SWITCH,
        cli="--dry-run",
        python=_NEEDS_PERSON,
        mcp=_NEEDS_PERSON,
        http=_NO_PROJECT,
    )
    prints_json: bool = option(
        False,
        "Print a summary as JSON; all else goes to stderr.",
        SWITCH,
        cli="--json",
        python=_HAS_SUMMARY,
        mcp=_HAS_SUMMARY,
        http=_HAS_SUMMARY,
    )

    @property
    def owners_variables(self) -> Mapping[str, str]:
        """The `variables` that also count on this machine. An agent's could choose the programs
        that run here, or let files with a secret go."""
        return {} if self.interface is Interface.MCP else self.variables


OPTIONS: Mapping[str, Option] = {x.name: x.metadata[Option] for x in fields(Options) if x.metadata}
"""By the names of their fields."""

EXCLUSIONS = (
    ("forgets", "runs nothing", ("each", "is_dry_run", "after", "is_checked", "image", "system")),
    ("image", "has its own programs", ("tools", "system")),
    ("after", "starts a command", ("is_dry_run",)),
    (
        "has_terminal",
        "needs one command in the foreground (see `econode job shell`)",
        ("is_detached", "each"),
    ),
    (
        "ports",
        "needs one command in the foreground (see `econode job logs --port`)",
        ("is_detached", "each"),
    ),
    (
        "is_checked",
        "compares whole results while you wait",
        ("has_terminal", "ports", "is_detached"),
    ),
    ("prints_json", "describes a plain run", ("has_terminal", "is_dry_run")),
    ("has_terminal", "does not outlast a reboot", ("may_retry",)),
    ("idle_s", "is one run that takes steps", ("may_retry", "is_checked", "after", "each")),
)
"""A field, what it does, and the fields that it therefore excludes."""
PREREQUISITES = (
    ("entry_point", "replaces that of an image", "image"),
    ("shares_inputs", "shares inputs", "each"),
    ("has_columns", "reads a table of inputs", "each"),
    ("resumes", "skips inputs", "each"),
    ("after_edit", "decides on finished inputs", "resumes"),
)
"""A field, what it does, and the field that it therefore needs."""
