"""The definition of a task graph: its steps, their inputs and their budgets.

`read_graph` validates a user's TOML or JSON document, and reports each mistake in the document's
own terms before anything is paid.
"""

import difflib
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any, Literal

import msgspec

from crdt.facts.tasks import Verification
from econode.formats.fuel import RATES
from econode.formats.script import CAPABILITY, MODULE_CAPABILITY
from identity.errors import EconodeError
from identity.schema import U63_MAX, Positive

STEPS_MAX = 100
TASKS_MAX = 1_000
"""The most tasks of one graph, counting each list at its longest."""
RETRIES_MAX = 100
SECONDS_MAX = 30 * 24 * 3_600
TEXT_CHARS_MAX = 16_384
ARGUMENTS_MAX = 100
_NAME = re.compile(r"[A-Za-z0-9_-]{1,64}", re.ASCII)
_AS_FILES = "set as_files = true"
_SOURCES = ("text", "file", "files", "from")

Each = Literal["line", "member", "output"]
_Text = Annotated[str, msgspec.Meta(max_length=TEXT_CHARS_MAX)]
_Retries = Annotated[int, msgspec.Meta(ge=0, le=RETRIES_MAX)]


class GraphError(EconodeError):
    """Something is wrong with the graph at `where`, such as step.count.from; `remedy` helps."""

    def __init__(self, detail: str, where: str = "", remedy: str = "") -> None:
        super().__init__(detail)
        self.detail = detail
        self.where = where
        self.remedy = remedy


class Step(
    msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True, omit_defaults=True
):
    """One task, or one for each element of a list.

    It runs a `capability`, or `script` (.py or .wasm) with `arguments`, `fuel` and files `attach`.
    The input is `text`, a `file`, one of the `files` of a pattern for each task, or what the steps
    in `from` gave, one after the other. `each` makes one task for each `line` of that, for each
    `member` of the JSON list that it is, or for each `output` of those steps; at `most` so many.
    `budget` and `seconds` are those of one task, and the node chooses what is left out. A task that
    fails is begun anew `retries` times. `needs`, `avoid` and `checks` are those of each task.
    With `as_files`, inputs and results are files of any size, for a command with these `params`.
    With `anywhere`, the tasks may run in grown committees.
    """

    capability: Annotated[str, msgspec.Meta(max_length=129)] = ""
    script: _Text = ""
    arguments: Annotated[tuple[_Text, ...], msgspec.Meta(max_length=ARGUMENTS_MAX)] = ()
    attach: Annotated[tuple[_Text, ...], msgspec.Meta(max_length=ARGUMENTS_MAX)] = ()
    fuel: Annotated[int, msgspec.Meta(ge=1, le=RATES[CAPABILITY].most)] | None = None
    text: _Text | None = None
    file: _Text = ""
    files: _Text = ""
    sources: str | tuple[str, ...] = msgspec.field(name="from", default=())
    each: Each | None = None
    most: Annotated[int, msgspec.Meta(ge=1, le=TASKS_MAX)] | None = None
    budget: Positive | None = None
    seconds: Annotated[int, msgspec.Meta(ge=1, le=SECONDS_MAX)] | None = None
    retries: _Retries = 1
    verification: Verification | None = None
    needs: dict[str, int | str | tuple[str, ...]] | None = None
    avoid: tuple[str, ...] = ()
    checks: Literal["all", "spot"] = "all"
    as_files: bool = False
    params: dict[str, _Text | int] | None = None
    anywhere: bool = False

    def list_sources(self) -> tuple[str, ...]:
        """The names of the steps whose results this step takes."""
        if isinstance(self.sources, str):
            return (self.sources,)
        return self.sources

    def name_work(self) -> str:
        """The name of the capability that runs this step."""
        return self.capability or (MODULE_CAPABILITY if self.is_module else CAPABILITY)

    @property
    def is_module(self) -> bool:
        return self.script.lower().endswith(".wasm")


class Graph(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Steps by name. `budget` is the most that all of them may cost together, fees too; without it
    as much as they can cost if none fails. `retries` bounds how often tasks are begun anew."""

    step: Annotated[dict[str, Step], msgspec.Meta(min_length=1, max_length=STEPS_MAX)]
    name: Annotated[str, msgspec.Meta(max_length=100)] = ""
    budget: Positive | None = None
    retries: _Retries | None = None

    def list_order(self) -> list[str]:
        """The steps in topological order. Raises GraphError for a cycle."""
        order: list[str] = []
        trail: list[str] = []

        def visit(name: str) -> None:
            if name in order:
                return
            if name in trail:
                around = [*trail[trail.index(name) :], name]
                raise GraphError(
                    f"steps wait for each other: {' <- '.join(around)}",
                    f"step.{name}.from",
                    "take one of them out of `from`",
                )
            trail.append(name)
            for source in self.step[name].list_sources():
                visit(source)
            trail.pop()
            order.append(name)

        for name in self.step:
            visit(name)
        return order

    def list_final(self) -> list[str]:
        """The steps whose results no other step takes: the graph's outputs."""
        taken = {source for step in self.step.values() for source in step.list_sources()}
        return [name for name in self.step if name not in taken]


class File(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A file that a graph names, and the digest of its content."""

    name: _Text
    digest: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]


Found = Mapping[str, tuple[File, ...]]
"""Maps each path or pattern, spelled as in the graph, to the files that it matches."""


def read_graph(document: Any) -> Graph:
    """Validate a parsed TOML or JSON document, and return its graph. Raises GraphError."""
    if not isinstance(document, dict):
        raise GraphError("a graph is a table with steps", remedy="write [step.NAME] and its keys")
    _check_keys(document, Graph, "")
    steps = document.get("step")
    if not isinstance(steps, dict) or not steps:
        raise GraphError("there is no step", "step", "write [step.NAME] and its keys")
    for name, step in steps.items():
        where = f"step.{name}"
        if not _NAME.fullmatch(str(name)):
            remedy = "use letters, digits, - and _"
            raise GraphError(f"{name!r} is no name for a step", "step", remedy)
        if not isinstance(step, dict):
            raise GraphError("a step is a table", where, f"write [{where}] and its keys")
        _check_keys(step, Step, where)
        _convert(step, Step, where)
    graph: Graph = _convert(document, Graph, "")
    for name, found in graph.step.items():
        _check_step(graph, name, found)
    graph.list_order()
    return graph


def count_most(graph: Graph, found: Found) -> dict[str, int]:
    """The most tasks that each step can have. Raises GraphError if their total exceeds TASKS_MAX,
    or if a file that the graph names is missing from `found`.
    """
    counts: dict[str, int] = {}
    for name in graph.list_order():
        step = graph.step[name]
        where = f"step.{name}"
        for key, mentions in list_mentions(step):
            for mention in mentions:
                if not found.get(mention) or (key != "files" and len(found[mention]) != 1):
                    raise GraphError(f"no file {mention!r} was sent", f"{where}.{key}")
        if step.each == "output":
            counts[name] = sum(counts[source] for source in step.list_sources())
        elif step.as_files and sum(counts[source] for source in step.list_sources()) > 1:
            remedy = 'each = "output" makes a task for each file'
            raise GraphError("a command takes one file, not several", f"{where}.from", remedy)
        else:
            counts[name] = len(found[step.files]) if step.files else step.most or 1
        if sum(counts.values()) > TASKS_MAX:
            many = f"up to {sum(counts.values())} tasks, and a graph has {TASKS_MAX} at most"
            raise GraphError(many, where, "split the graph, or its lists")
    return counts


def choose_budget(graph: Graph, counts: Mapping[str, int], costs: Mapping[str, int]) -> int:
    """The budget of the whole graph. `counts` gives each step's number of tasks, and `costs` the
    most that one of them can cost. Raises GraphError if the graph's own budget is below the total.
    """
    parts = {name: counts[name] * costs[name] for name in graph.step}
    needed = sum(parts.values())
    if graph.budget is None:
        return min(needed, U63_MAX)
    if graph.budget < needed:
        dearest = max(parts, key=lambda name: parts[name])
        raise GraphError(
            f"the steps can cost {needed} credits, and the budget is {graph.budget}",
            "budget",
            f"give budget = {needed}, or smaller budgets to the steps: {dearest} can cost "
            f"{parts[dearest]} ({counts[dearest]} x {costs[dearest]}, with its checks and fees)",
        )
    return graph.budget


def list_mentions(step: Step) -> list[tuple[str, Sequence[str]]]:
    """The file paths and patterns that a step names, grouped by the field that names them."""
    single = [(key, (value,)) for key in ("script", "file", "files") if (value := _get(step, key))]
    return [*single, *([("attach", step.attach)] if step.attach else [])]


def _get(step: Step, key: str) -> str:
    return str(getattr(step, key))


def _check_keys(table: dict[Any, Any], kind: type[msgspec.Struct], where: str) -> None:
    known = [field.encode_name for field in msgspec.structs.fields(kind)]
    for key in table:
        if key not in known:
            place = f"{where}.{key}".lstrip(".")
            remedy = f"{_suggest(str(key), known)}known here: {', '.join(known)}"
            raise GraphError(f"unknown key {key!r}", place, remedy)


def _suggest(name: str, known: Iterable[str]) -> str:
    near = difflib.get_close_matches(name, list(known), n=1)
    return f"did you mean {near[0]!r}? " if near else ""


def _convert(value: dict[Any, Any], kind: Any, where: str) -> Any:
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError as error:
        message, _, path = str(error).partition(" - at `$")
        place = (where + path.removesuffix("`").partition("[")[0]).lstrip(".")
        message = message.replace(" | null", "")  # TOML has no null
        raise GraphError(message[:1].lower() + message[1:], place) from None


def _check_step(graph: Graph, name: str, step: Step) -> None:
    """Check the rules for a step that its types cannot express. Raises GraphError."""
    where = f"step.{name}"
    if bool(step.capability) == bool(step.script):
        raise GraphError(
            "a step runs one thing", where, 'give it capability = "NAME" or script = "FILE.py"'
        )
    if step.capability and (step.arguments or step.attach or step.fuel):
        key = "arguments" if step.arguments else "attach" if step.attach else "fuel"
        raise GraphError("only a script takes that", f"{where}.{key}", "leave it out")
    if step.fuel and step.fuel > (most := RATES[step.name_work()].most):
        raise GraphError(f"a module has at most {most} of fuel", f"{where}.fuel", "split the work")
    values = (step.text is not None, step.file, step.files, step.sources)
    given = [key for key, value in zip(_SOURCES, values, strict=True) if value]
    if len(given) > 1 or not (given or step.script):
        told = f"it has {' and '.join(given)}" if given else "it has none"
        remedy = f"give one of {', '.join(_SOURCES)}"
        raise GraphError(f"a step has one input; {told}", where, remedy)
    for source in step.list_sources():
        if source not in graph.step:
            others = [each for each in graph.step if each != name]
            remedy = f"{_suggest(source, others)}the others are: {', '.join(others) or 'none'}"
            raise GraphError(f"there is no step {source!r}", f"{where}.from", remedy)
    _check_list(step, where)
    _check_files(graph, step, where)


def _check_files(graph: Graph, step: Step, where: str) -> None:
    if step.params and not step.as_files:
        raise GraphError("only a command with files takes that", f"{where}.params", _AS_FILES)
    if any(graph.step[each].as_files != step.as_files for each in step.list_sources()):
        detail = "a step that works on files cannot be joined to one that does not"
        raise GraphError(detail, f"{where}.from", f"{_AS_FILES} in both steps, or in neither")
    if step.as_files and (step.script or step.text is not None or step.most):
        remedy = "give it a `capability`, and `file`, `files` or `from`"
        raise GraphError("only a command takes whole files", f"{where}.as_files", remedy)


def _check_list(step: Step, where: str) -> None:
    if step.each is None:
        if step.most is not None:
            remedy = 'say of what: each = "line" or each = "member"'
            raise GraphError("`most` is for a step with `each`", f"{where}.most", remedy)
        return
    if step.files or not (step.text is not None or step.file or step.sources):
        remedy = "`files` makes a task for each file without it" if step.files else "give it `from`"
        raise GraphError("`each` needs a list to take apart", f"{where}.each", remedy)
    if step.each == "output":
        if not step.sources:
            remedy = 'each = "line" takes a text apart'
            raise GraphError("only steps have outputs", f"{where}.each", remedy)
        if step.most is not None:
            remedy = "leave it out: there are as many as the steps before have tasks"
            raise GraphError('`most` is not for each = "output"', f"{where}.most", remedy)
    elif step.most is None:
        remedy = "give most = N: as many tasks are paid at most, and a longer list ends the graph"
        raise GraphError("nobody knows yet how long the list will be", where, remedy)
