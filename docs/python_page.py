"""Renders docs/reference/python.md from the docstrings and signatures of the client.

The page defines the public API: the names in SECTIONS, the namespaces of `AsyncNode`, and every
type that their signatures mention.
"""

import ast
import copy
import importlib.util
import re
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
HEAD = """\
# Python reference

Written by `docs/generate.py` from the docstrings in `econode/`; do not edit.

```python
import econode

with econode.connect() as node:
    print(node.run("word-count", "to be or not to be").decode())
```

**This page defines the public API**: the names in `econode.__all__`, and the other names below, in
the modules given for them. Every other name is internal and may change, as may those in the
packages `node`, `protocols`, `crdt`, `identity` and `devnet`.

The sections named Extras, at the end, are not needed for pooling, models or memory.

`Node` and `AsyncNode` have the same methods, which are shown once, as `Node` has them. With
`AsyncNode`, use `async for` on an `Iterator`, `async with` on a context manager, and `await` on
every other method except `actor`.

Responses such as `responses.Task` are plain dictionaries. `econode.responses` has a `TypedDict` for
each, and the [API reference](api.md) lists their keys.
"""
SECTIONS = {
    "Connecting": ["econode.connect", "econode.connection.Connection"],
    "The client": ["econode.async_node.AsyncNode", "econode.node.Node"],
    "Running commands": [
        *(f"econode.commands.{name}" for name in ("run", "start", "attach", "fetch")),
        *(f"econode.async_commands.{name}" for name in ("run", "start", "attach", "fetch")),
        "econode.workspace.Workspace",
    ],
    "Running your own functions": ["econode.Executor", "econode.Pool", "econode.Unchecked"],
    "Offering functions": [
        "econode.capability",
        "econode.agents.offering.Capability",
        "econode.progress",
    ],
    "LangGraph": ["econode.langgraph.EconodeStore", "econode.langgraph.NoteItem"],
    "Text files": ["econode.plain_text.decode", "econode.plain_text.NotText"],
    "Exceptions": [
        "econode.Error",
        "econode.NotRunning",
        "econode.NoAnswer",
        "econode.Refused",
        "econode.CommandFailed",
        "econode.TaskFailed",
        "econode.InputRejected",
        "econode.NotAccepted",
        "econode.BadInput",
        "econode.FunctionFailed",
        "econode.NotReproducible",
        "econode.GraphFailed",
        "econode.ActorFailed",
        "econode.LeaseLost",
    ],
    "Extras: actors": ["econode.Actor", "econode.actor.ActorRef", "econode.actor.ActorMethod"],
    "Extras: proofs": ["econode.check_proof"],
}
EXTRA_METHODS_TITLE = "Extras: more of the client"
EXTRAS = {
    *("Node.ask_for", "Node.plan_ask", "Node.actor", "Node.prove", "Node.events"),
    *("Node.submit_graph", "Node.run_graph", "Node.wait_graph", "Node.graph"),
    *("Node.get_receipt", "Node.cancel_graph", "Node.open_auction", "Node.bid", "Node.auction"),
    *("Node.set_data", "Node.get_data", "Node.watch_data"),
    *("Node.get_cell", "Node.set_cell", "Node.delete_cell", "Node.watch_cell", "Node.lock"),
    *("Node.elect", "Node.leader", "Node.watch_leader", "Node.once", "Node.barrier", "Node.count"),
    *("Node.document", "Node.polls", "Node.rules"),
    *("BlockingDocument", "BlockingPolls", "BlockingRulebook"),
}
"""The client's methods and classes that pooling, models and memory do not need."""
NOT_IMPORTED = {"econode.langgraph": "EconodeStore"}
"""Modules that need a package which may be absent, each with the class that users construct."""
INTERNAL = {
    "EconodeStore": {"batch", "abatch"},
    "NoteItem": {"dict"},
    "Connection": {"asker", "copy", "describe"},
    "Lease": {"pause_s", "take", "renew", "conclude", "release"},
}
"""Members of public classes that only the client itself uses."""
_SECTION = re.compile(r"^(Args|Attributes|Returns|Yields|Raises):\n", re.M)
_ITEM = re.compile(r"^(\*{0,2}\w+): ", re.M)
Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True)
class Entry:
    """One documented function, method, class or type alias. `path` is how programs import it."""

    title: str
    path: str
    module: str
    definition: ast.stmt
    docstring: str

    @property
    def function(self) -> Function | None:
        """The function itself, or the constructor of a class that users construct."""
        if isinstance(self.definition, Function):
            return self.definition
        if isinstance(self.definition, ast.ClassDef):
            found = (x for x in self.definition.body if getattr(x, "name", "") == "__init__")
            if self.module in NOT_IMPORTED:
                return next(found) if self.title == NOT_IMPORTED[self.module] else None
            kind = getattr(importlib.import_module(self.module), self.definition.name)
            is_made = issubclass(kind, Exception) or self.title in ("Executor", "Pool")
            return next(found, None) if is_made else None
        return None

    @property
    def fields(self) -> dict[str, ast.expr]:
        """The annotations of a class's public fields, by name."""
        body = self.definition.body if isinstance(self.definition, ast.ClassDef) else []
        found = {x.target.id: x.annotation for x in body if isinstance(x, ast.AnnAssign)}
        return {name: kind for name, kind in found.items() if not name.startswith("_")}

    @property
    def arguments(self) -> dict[str, ast.expr]:
        """The annotations of the arguments, by their names as a docstring spells them."""
        if self.function is None:
            return {}
        given = self.function.args
        groups = [
            ("", [*given.posonlyargs, *given.args]),
            ("*", [given.vararg]),
            ("", given.kwonlyargs),
            ("**", [given.kwarg]),
        ]
        found = ((stars, x) for stars, group in groups for x in group if x and x.arg != "self")
        return {stars + each.arg: each.annotation for stars, each in found}


@cache
def _parse(module: str) -> ast.Module:
    return ast.parse(Path(importlib.util.find_spec(module).origin).read_bytes())


@cache
def _list_imports(module: str) -> list[ast.ImportFrom]:
    return [each for each in ast.walk(_parse(module)) if isinstance(each, ast.ImportFrom)]


def find(module: str, name: str) -> Entry | None:
    """Return the definition of `name`, following imports. None for constants and foreign names."""
    body = _parse(module).body
    for statement, following in zip(body, [*body[1:], None], strict=True):
        match statement, following:
            case ast.ClassDef() | ast.FunctionDef() | ast.AsyncFunctionDef(), _ if (
                statement.name == name
            ):
                text = ast.get_docstring(statement) or ""
                return Entry(name, f"{module}.{name}", module, statement, text)
            case ast.Assign([ast.Name(target)], value), after if target == name:
                if isinstance(value, ast.Call):  # a TypeVar
                    return None
                text = ast.literal_eval(after.value) if isinstance(after, ast.Expr) else ""
                return Entry(name, f"{module}.{name}", module, statement, text)
    for each in _list_imports(module):
        if each.module.startswith("econode."):
            for alias in each.names:
                if (alias.asname or alias.name) == name:
                    return find(each.module, alias.name)
    return None


def _list_with_members(entry: Entry) -> Iterator[Entry]:
    yield entry
    if entry.title == "AsyncNode":  # its methods are shown once, under Node
        return
    for member in entry.definition.body if isinstance(entry.definition, ast.ClassDef) else ():
        if not isinstance(member, Function) or member.name in INTERNAL.get(entry.title, ()):
            continue
        text = ast.get_docstring(member) or ""
        if not member.name.startswith("_") or (member.name == "__call__" and text):
            yield Entry(f"{entry.title}.{member.name}", "", entry.module, member, text)


def _list_mentioned(entry: Entry) -> Iterator[Entry]:
    """Yield the client's types that occur in the annotations of `entry`."""
    returns = entry.function.returns if entry.function else None
    for annotation in [*entry.arguments.values(), *entry.fields.values(), returns]:
        for each in ast.walk(annotation) if annotation else ():
            if isinstance(each, ast.Name) and (found := find(entry.module, each.id)):
                yield found


def list_sections() -> dict[str, list[Entry]]:
    """Return all public entries, by the title of their section."""
    sections: dict[str, list[Entry]] = {}
    for title, paths in SECTIONS.items():
        for path in paths:
            found = find(*path.rsplit(".", 1))
            name = found.title if isinstance(found.definition, ast.ClassDef) else path
            entry = Entry(name, path, found.module, found.definition, found.docstring)
            sections.setdefault(title, []).extend(_list_with_members(entry))
    waiting = [entry for entries in sections.values() for entry in entries]
    known = {entry.definition for entry in waiting}
    types: list[list[Entry]] = []
    for entry in waiting:
        for found in _list_mentioned(entry):
            if found.definition not in known:
                known.add(found.definition)
                types.append(list(_list_with_members(found)))
                waiting += types[-1]
    for group in sorted(types, key=lambda group: group[0].title):
        is_namespace = group[0].module == "econode.node"
        sections.setdefault("The client" if is_namespace else "Types", []).extend(group)
    client = sections["The client"]
    sections["The client"] = [each for each in client if not _is_extra(each)]
    sections[EXTRA_METHODS_TITLE] = [each for each in client if _is_extra(each)]
    return dict(sorted(sections.items(), key=lambda item: item[0].startswith("Extras")))


def _is_extra(entry: Entry) -> bool:
    return entry.title in EXTRAS or entry.title.partition(".")[0] in EXTRAS


def split_docstring(docstring: str) -> tuple[str, dict[str, str]]:
    """Return the text before a docstring's sections, and each section's text by its name."""
    text, *rest = _SECTION.split(docstring)
    return text.strip(), dict(zip(rest[::2], map(textwrap.dedent, rest[1::2]), strict=True))


def split_items(section: str) -> dict[str, str]:
    """Return the explanations in a section such as `Args:`, by name."""
    _, *rest = _ITEM.split(section)
    return {name: " ".join(text.split()) for name, text in zip(rest[::2], rest[1::2], strict=True)}


def _make_anchor(title: str) -> str:
    return re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")


def _render_signature(entry: Entry) -> str:
    """Return a function's signature, with the values of the constants that are its defaults."""
    function = entry.function
    values = {} if entry.module in NOT_IMPORTED else vars(importlib.import_module(entry.module))
    returns = ast.unparse(function.returns).strip("'")
    if any(ast.unparse(each) == "property" for each in function.decorator_list):
        return f"{function.name}: {returns}"
    given = copy.deepcopy(function.args)
    for defaults in (given.defaults, given.kw_defaults):
        defaults[:] = [
            ast.Constant(values[each.id])
            if isinstance(each, ast.Name) and each.id != "DEVNULL"
            else each
            for each in defaults
        ]
    text = re.sub(r"^self(, /)?(, |$)", "", ast.unparse(given))
    text = re.sub(r"(?<=[\w\]])=", " = ", text).replace("'", '"')
    parts = re.split(r", (?=\*|\w+: )", text)
    name, end = function.name, f") -> {returns}"
    if name == "__init__":
        name, end = entry.title, ")"
    line = f"{name}({', '.join(parts)}{end}"
    return line if len(line) <= 88 else f"{name}(\n" + "".join(f"    {x},\n" for x in parts) + end


class Page:
    """Renders entries as Markdown, and links the names that have an entry."""

    def __init__(self, entries: list[Entry]) -> None:
        self._titles = {entry.title for entry in entries}

    def render(self, entry: Entry) -> Iterator[str]:
        """Yield the Markdown blocks of one entry."""
        yield f"{'###' if entry.path else '####'} {entry.title}"
        if isinstance(entry.definition, ast.ClassDef):
            bases = [ast.unparse(x) for x in entry.definition.bases if isinstance(x, ast.Name)]
            based = "".join(f", based on {self._link(f'`{each}`')}" for each in bases)
            yield f"Class `{entry.path}`{based}."
        elif isinstance(entry.definition, ast.Assign):
            yield f"Type alias `{entry.path}`."
            yield f"```text\n{ast.unparse(entry.definition)}\n```"
        if entry.function:
            yield f"```text\n{_render_signature(entry)}\n```"
        text, sections = split_docstring(entry.docstring)
        for block in re.split(r"\n\n(?=\S)|(?<=\.)\n\n(?= )", text):
            is_code = block.startswith(" ")
            yield f"```text\n{textwrap.dedent(block)}\n```" if is_code else self._link(block)
        if entry.arguments:
            yield self._render_table("argument", sections.get("Args", ""), entry.arguments)
        if "Attributes" in sections:
            yield self._render_table("field", sections["Attributes"], entry.fields)
        for name in ("Returns", "Yields"):
            if name in sections:
                yield f"**{name}:** {self._link(' '.join(sections[name].split()))}"
        if raised := split_items(sections.get("Raises", "")):
            yield "**Raises:**"
            yield "\n".join(self._link(f"- `{name}`: {why}") for name, why in raised.items())

    def _render_table(self, heading: str, section: str, types: dict[str, ast.expr]) -> str:
        rows = [f"| {heading} | type | meaning |", "|---|---|---|"]
        for name, text in split_items(section).items():
            kind = self._render_type(types[name]) if name in types else ""
            rows.append(f"| `{name}` | {kind} | {self._link(text)} |")
        return "\n".join(rows)

    def _render_type(self, annotation: ast.expr) -> str:
        """Spell a type without `|`, which would end a cell of the table."""
        if isinstance(annotation, ast.BinOp):
            return f"{self._render_type(annotation.left)} or {self._render_type(annotation.right)}"
        text = re.sub(r"^Unpack\[(\w+)\]$", r"\1", ast.unparse(annotation))
        return self._link(f"`{text.replace(' | ', ' or ').replace(chr(39), chr(34))}`")

    def _link(self, text: str) -> str:
        def link_name(found: re.Match[str]) -> str:
            is_known = found[1] in self._titles
            return f"[{found[0]}](#{_make_anchor(found[1])})" if is_known else found[0]

        linked = re.sub(r"`([^`]+)`", link_name, text)
        return re.sub(r"\bdocs/([\w/-]+\.md)", r"[\1](../\1)", linked)


def _render_entry(page: Page, entry: Entry) -> Iterator[str]:
    yield from page.render(entry)
    returns = ast.unparse(entry.function.returns) if entry.function else ""
    for schema in re.findall(r"responses\.(\w+)", returns):
        yield f"Keys of the response: [{schema}](api.md#{schema.lower()})."


def _render_overview(entries: list[Entry]) -> str:
    rows = ["| name | purpose |", "|---|---|"]
    for entry in entries:
        summary = " ".join(entry.docstring.partition("\n\n")[0].split()).partition(". ")[0]
        rows.append(f"| [`{entry.title}`](#{_make_anchor(entry.title)}) | {summary.rstrip('.')} |")
    return "\n".join(rows)


def render() -> str:
    """Return the page."""
    sections = list_sections()
    page = Page([entry for entries in sections.values() for entry in entries])
    blocks = [HEAD.rstrip()]
    for title, entries in sections.items():
        blocks.append(f"## {title}")
        if title in ("The client", EXTRA_METHODS_TITLE):
            blocks.append(_render_overview([each for each in entries if not each.path]))
        blocks += [block for entry in entries for block in _render_entry(page, entry)]
    return "\n\n".join(blocks) + "\n"
