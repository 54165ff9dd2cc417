"""The house's rules, each a function from one file's path and text to what is wrong with it.

The path is relative to the repository and says which package the text belongs to. Nothing is
imported or run: the rules read the syntax tree, the comments or the lines.
"""

import ast
import functools
import io
import re
import tokenize
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import PurePosixPath

from econode.exec.describe.interfaces import list_offered
from econode.exec.describe.option import Interface
from node.feature_list import FEATURES

Rule = Callable[[PurePosixPath, str], list[str]]

LAYERS = ("econode", "identity", "crdt", "protocols", "node", "devnet")
LEFT_EXCEPTIONS = frozenset({"econode/proofs.py"})
"""Loads the protocol's code. It is not imported with the package."""
PURE_LAYERS = ("identity", "crdt", "protocols")
ECONODE_ORDER = (
    *("version", "plain_text", "responses", "actor", "schemas", "text"),
    "exec.summary",  # `CommandFailed` holds one
    *("errors", "problem", "values", "formats", "exec.formats", "runtime", "machine"),
    *("agents", "proofs", "project"),
    *("exec.environments", "exec.folders", "exec.images", "exec.system"),
    # The client's transport, which sends one request.
    *("client.quiet", "client.quiet_clients", "client.authorities", "client.address"),
    *("client.decoding", "client.websocket", "client.wakers", "client.request_line"),
    *("client.transport", "client.plain_transport"),
    *("client.committee_watch", "client.verdicts"),
    *("client.caller", "client.namespace", "client.blobs", "client.files", "client.wishing"),
    # Tasks, from their inputs to their results.
    *("tasks.record", "tasks.scheduler", "tasks.feeder", "outcomes", "tasks", "work", "graphs"),
    "formats.script",  # unpacks a task's `Result`
    *("client.notes", "memory"),
    "client",  # one module for each feature
    *("async_node", "node", "connection"),
    # All that uses a connected client.
    *("memory.files", "memory.archive"),
    *("langgraph", "agents.offering", "functions", "exec", "commands"),
    *("async_commands", "workspace", "gateways"),
)
"""Folders and modules of `econode/`: each may import those before it. A module that is named here
ranks apart from the rest of its folder."""
STAGES = ("describe", "place", "pack", "run", "deliver")
EXEC_SHARED = ("display", "link", "path_names", "routes", "transfer")
"""The only modules of `econode/exec` outside the stages that a stage may import."""
STAGE_DRIVERS = (
    *("place.auction.BidCollector", "place.placer.Placer"),
    *("pack.approval.Approver", "pack.packer.ProjectPacker"),
)
"""The classes that do a stage's work. Only the leaders of a job call them from outside."""
FLAGS = {name for each in list_offered(Interface.CLI).values() for name in each.name.split("/")}
ONLY_COMMAND_LINE = ("options.py", "docker_line.py")
"""The files of `econode/exec` that declare flags, or write for the command line alone."""
NODE_ORDER = (
    "file_stats",
    "problem",
    "version",
    "pages",
    "machine",
    "text",
    "feature_list",
    "sandbox",
    "native",
    "scripts.python",
    "scripts.wasm",
    "scripts.promises",
    "home",
    "logger",
    "scripts",
    "schemas",
    "routes",
    "client",
    "ledger",
    "network.links",
    "network.nearby",
    "pbft",
    "network.replication",
    "ledger.light",
    "agents.work",
    "sandbox.containers",
    "exec.folders",
    "exec.system",
    "exec.environments",
    "service_set",
    "place",
    "feature",
    "grants",
    "monitoring",
    "ledger.audit",
    "services",
    "agents.ranking",
    "agents",
    "features",
    "committee_services",
    "opener",
    "node",
    "api",
    "maintenance",
    "main",
    "commands",
    "cli",
    "entry",
    "healthcheck",
)
"""Folders and modules of `node/`: each may import those before it. A module has the rank of the
innermost folder that is named here or in FEATURES."""
CORE_COMMANDS = ("ledger.commands", "membership.commands")
FEATURE_PARTS = {
    "schemas": "schemas",
    "anomaly_schemas": "schemas",
    "refusals": "schemas",
    "routes": "routes",
    "handlers": "api",
    "feature": "api",
    "commands": "commands",
}
"""Modules of a feature that rank with a layer. Its other modules rank as "features", where each
feature may import those before it in FEATURES."""
READS_VERIFICATION = re.compile(r"^node/home/|/commands\b|/semantics\.py$")
"""Files that check a configured, typed or received `verification` as text, before it is a way."""
BANNED_IN_PURE = frozenset(
    [
        *("asyncio", "datetime", "logging", "os", "random", "socket", "sqlite3", "threading"),
        *("time", "aiosqlite", "libp2p", "trio"),
    ]
)
# Where one thing of a banned module is allowed, and nothing else of it.
PURE_EXCEPTIONS = {"identity/keys.py": frozenset({"os.urandom"})}

INTEGER_PLACES = ("crdt/", "protocols/")
ESTIMATES = ("protocols/tasks/forecast/", "protocols/exec/", "protocols/sharing/")
"""No two nodes need to agree on these."""
BROAD = frozenset({"", "Exception", "BaseException"})  # "" is a bare `except:`
PRINT_PLACES = ("node/cli", "devnet/")
UNFINISHED = re.compile(r"\b(TODO|FIXME|XXX|NotImplementedError)\b")
URL_HOST = re.compile(r"https?://([^/\s\"'<>:]+)")
HOSTS_ALLOWED = frozenset({"127.0.0.1", "localhost"})
UV_RELEASES = "${UV_INSTALLER_GITHUB_BASE_URL:-https://github.com}"
"""A machine without a fit Python has no pip that would know where to find uv."""
INDEX_OPTION = re.compile(r"(?<![\w-])(--index-url|--extra-index-url|--find-links|-i\s+http)")


def _layer(path: PurePosixPath) -> str | None:
    return path.parts[0] if path.parts[0] in LAYERS else None


def _is_test(path: PurePosixPath) -> bool:
    return path.parts[0] == "tests"


def _is_pure(path: PurePosixPath) -> bool:
    return _layer(path) in PURE_LAYERS


def _imports(tree: ast.AST) -> Iterator[tuple[int, str]]:
    """(line, dotted name) of everything imported, inside functions too."""
    for node in _list_nodes(tree, ast.Import, ast.ImportFrom):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield node.lineno, alias.name
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                yield node.lineno, f"{node.module or ''}.{alias.name}"


@functools.lru_cache(maxsize=1)  # the rules are asked of one file after the other
def _parse(text: str) -> ast.Module:
    return ast.parse(text)


@functools.lru_cache(maxsize=1)
def _group_nodes(tree: ast.AST) -> dict[type, list[ast.AST]]:
    """All nodes by their class."""
    groups = defaultdict(list)
    waiting = [tree]
    for each in waiting:
        if type(each) is list:
            waiting += each
        elif isinstance(each, ast.AST):
            groups[type(each)].append(each)
            for name in each._fields:
                waiting.append(getattr(each, name))
    return groups


def _list_nodes(tree: ast.AST, *kinds: type) -> list[ast.AST]:
    return [node for kind in kinds for node in _group_nodes(tree)[kind]]


def check_arrows(path: PurePosixPath, text: str) -> list[str]:
    """By LAYERS, nothing is imported from the right."""
    layer = _layer(path)
    if layer is None or str(path) in LEFT_EXCEPTIONS:
        return []
    right = LAYERS[LAYERS.index(layer) + 1 :]
    return [
        f"{path}:{line}: {layer} imports {name}"
        for line, name in _imports(_parse(text))
        if name.split(".")[0] in right
    ]


def _rank(module: str) -> tuple[int, int] | None:
    """The place of a module of `node`, or of a name in it, in NODE_ORDER; None if it has none."""
    words = [*module.split(".")[1:], ""]
    for count in (2, 1):
        name, part = ".".join(words[:count]), "".join(words[count : count + 1])
        if name in CORE_COMMANDS:
            return NODE_ORDER.index("commands"), 0
        if name in FEATURES and part in FEATURE_PARTS:
            return NODE_ORDER.index(FEATURE_PARTS[part]), 0
        if name in FEATURES:
            return NODE_ORDER.index("features"), FEATURES.index(name)
        if name in NODE_ORDER:
            return NODE_ORDER.index(name), 0
    return None


def check_rooms(path: PurePosixPath, text: str) -> list[str]:
    """Inside `node/` imports go by NODE_ORDER, in functions and for types, too."""
    if path.parts[0] != "node":
        return []
    if path.name == "__init__.py" and len(path.parts) <= 3 and not any(_imports(_parse(text))):
        return []  # a subject's folder may hold nothing but features
    own = _rank(".".join(path.with_suffix("").parts))
    if own is None:
        return [f"{path}: neither in NODE_ORDER nor in FEATURES"]
    return [
        f"{path}:{line}: imports {name}"
        for line, name in _imports(_parse(text))
        if name.startswith("node.") and (_rank(name) or own) > own
    ]


def _rank_in_econode(module: str) -> int | None:
    """The index of a module of `econode`, or of a name in it, in ECONODE_ORDER."""
    _, room, inner, *_ = [*module.split("."), "", ""]
    found = [name for name in (f"{room}.{inner}", room) if name in ECONODE_ORDER]
    return ECONODE_ORDER.index(found[0]) if found else None


def check_econode_order(path: PurePosixPath, text: str) -> list[str]:
    """Inside `econode/` imports go by ECONODE_ORDER, in functions and for types, too."""
    if path.parts[0] != "econode" or str(path) == "econode/__init__.py":
        return []
    own = _rank_in_econode(".".join(path.with_suffix("").parts))
    if own is None:
        return [f"{path}: not in ECONODE_ORDER"]
    return [
        f"{path}:{line}: imports {name}"
        for line, name in _imports(_parse(text))
        if name.startswith("econode.") and (_rank_in_econode(name) or 0) > own
    ]


def check_stages(path: PurePosixPath, text: str) -> list[str]:
    """A stage of `econode/exec` imports only shared modules, and earlier stages without their
    drivers. `checks` imports nothing of `sweeps`."""
    if not _is_about_stages(path):
        return []
    return [
        f"{path}:{line}: imports {name}"
        for line, name in _imports(_parse(text))
        if name.startswith("econode.exec.")
        and not _may_import_in_exec(path.parts[2], name.removeprefix("econode.exec."))
    ]


def _may_import_in_exec(folder: str, name: str) -> bool:
    imported = name.partition(".")[0]
    if folder not in STAGES:
        return (folder, imported) != ("checks", "sweeps")
    if imported in STAGES[: STAGES.index(folder)]:
        return not any(name in (driver, driver.rpartition(".")[0]) for driver in STAGE_DRIVERS)
    return imported in (folder, *EXEC_SHARED) or f"exec.{imported}" in ECONODE_ORDER


def _is_about_stages(path: PurePosixPath) -> bool:
    """Whether a file is in `econode/exec`, and not in the folders below the client."""
    return path.parts[:2] == ("econode", "exec") and f"exec.{path.parts[2]}" not in ECONODE_ORDER


def check_own_fields(path: PurePosixPath, text: str) -> list[str]:
    """In `econode/exec`, a module assigns only the fields of its own classes."""
    if not _is_about_stages(path) or path.name == "display.py":  # it fills the Summary
        return []
    tree = _parse(text)
    stores = [x for x in _list_nodes(tree, ast.Attribute) if isinstance(x.ctx, ast.Store)]
    own = {x.attr for x in stores if ast.unparse(x.value) == "self"}
    for class_ in _list_nodes(tree, ast.ClassDef):
        own.update(x.target.id for x in class_.body if isinstance(x, ast.AnnAssign))
    return [f"{path}:{x.lineno}: assigns {ast.unparse(x)}" for x in stores if x.attr not in own]


def check_flags(path: PurePosixPath, text: str) -> list[str]:
    """Each `flag` is an option of `exec`, and `econode/exec` mentions none as plain text."""
    if path.parts[0] not in ("econode", "node") or not ("flag(" in text or "exec" in path.parts):
        return []
    tree = _parse(text)
    calls = (x for x in _list_nodes(tree, ast.Call) if ast.unparse(x.func) == "flag")
    named = [x.args[0] for x in calls if isinstance(x.args[0], ast.Constant)]
    found = [f"{path}:{x.lineno}: no option {x.value}" for x in named if x.value not in FLAGS]
    if not _is_about_stages(path) or path.name in ONLY_COMMAND_LINE:
        return found
    exempt = {*named, *(x.value for x in _list_nodes(tree, ast.Expr))}
    for each in _list_nodes(tree, ast.Constant):
        if isinstance(each.value, str) and each not in exempt:
            words = re.findall(r"--[a-z-]+", re.sub(r"`econode [^`]*`|[^`]*`$", "", each.value))
            found += [f"{path}:{each.lineno}: use flag({x!r})" for x in words if x in FLAGS]
    return found


def check_relative_imports(path: PurePosixPath, text: str) -> list[str]:
    """Imports are absolute, so that `check_arrows` sees all of them."""
    return [
        f"{path}:{node.lineno}: relative import"
        for node in _list_nodes(_parse(text), ast.ImportFrom)
        if node.level
    ]


def check_purity(path: PurePosixPath, text: str) -> list[str]:
    """The pure layers import nothing with I/O, a clock, tasks or chance in it."""
    if not _is_pure(path):
        return []
    allowed = PURE_EXCEPTIONS.get(str(path), frozenset())
    allowed_modules = {name.split(".")[0] for name in allowed}
    tree = _parse(text)
    found = [
        f"{path}:{line}: imports {name}"
        for line, name in _imports(tree)
        if (root := name.split(".")[0]) in BANNED_IN_PURE
        and name not in allowed
        and not (name == root and root in allowed_modules)
    ]
    for node in _list_nodes(tree, ast.Attribute):
        if isinstance(node.value, ast.Name):
            name = f"{node.value.id}.{node.attr}"
            if node.value.id in allowed_modules and name not in allowed:
                found.append(f"{path}:{node.lineno}: uses {name}")
    return found


@functools.lru_cache(maxsize=1)
def _comment_lines(text: str) -> set[int]:
    tokens = tokenize.generate_tokens(io.StringIO(text).readline)
    return {token.start[0] for token in tokens if token.type == tokenize.COMMENT}


def _get_last_name(node: ast.expr) -> str:
    """`c` of `a.b.c`."""
    return getattr(node, "attr", getattr(node, "id", ""))


def check_broad_except(path: PurePosixPath, text: str) -> list[str]:
    """A broad `except` has a comment with its reason: on its line, above it, or first inside."""
    found = []
    for node in _list_nodes(_parse(text), ast.ExceptHandler, ast.Call):
        if isinstance(node, ast.ExceptHandler):
            caught = node.type.elts if isinstance(node.type, ast.Tuple) else [node.type]
            places = range(node.lineno - 1, node.body[0].lineno)
        elif isinstance(node, ast.Call) and _get_last_name(node.func) == "suppress":
            caught = node.args
            places = range(node.lineno - 1, node.lineno + 1)
        else:
            continue
        broad = {ast.unparse(kind) if kind else "" for kind in caught} & BROAD
        if broad and not _comment_lines(text).intersection(places):
            found.append(f"{path}:{node.lineno}: broad except without its reason")
    return found


def check_unfinished(path: PurePosixPath, text: str) -> list[str]:
    """Nothing is left to do later."""
    return [
        f"{path}:{number}: {match[0]}"
        for number, line in enumerate(text.splitlines(), 1)
        if (match := UNFINISHED.search(line))
    ]


def check_sleeps(path: PurePosixPath, text: str) -> list[str]:
    """Tests wait for what they need: a sleep stands only in a polling `while`, or in a test that
    takes `autojump_clock` itself, as pytest-trio wants it: there no time passes. The sleep of
    a function that the product runs is no wait, and is marked as simulated work."""
    if not _is_test(path) or "sleep(" not in text:
        return []
    tree = _parse(text)
    polled, jumped = set[int](), set[int]()
    for outer in _list_nodes(tree, ast.While, ast.AsyncFunctionDef):
        if isinstance(outer, ast.While):
            polled |= {id(inner) for inner in ast.walk(outer)}
        elif isinstance(outer, ast.AsyncFunctionDef) and outer.name.startswith("test_"):
            names = [argument.arg for argument in outer.args.args]
            jumped |= {id(inner) for inner in ast.walk(outer) if "autojump_clock" in names}
    found = []
    for node in _list_nodes(tree, ast.Call):
        if _get_last_name(node.func) != "sleep":
            continue
        name = ast.unparse(node.func)
        is_checkpoint = bool(node.args) and ast.unparse(node.args[0]) == "0"
        allowed = polled | jumped if name in {"trio.sleep", "anyio.sleep"} else polled
        is_sleep = name in {"time.sleep", "trio.sleep", "anyio.sleep", "asyncio.sleep"}
        is_work = is_sleep and text.splitlines()[node.lineno - 1].endswith("# simulated work")
        if is_sleep and not is_checkpoint and not is_work and id(node) not in allowed:
            found.append(f"{path}:{node.lineno}: fixed sleep")
    return found


def check_print(path: PurePosixPath, text: str) -> list[str]:
    """Only the command line and the devnet print."""
    if _layer(path) is None or str(path).startswith(PRINT_PLACES):
        return []
    return [
        f"{path}:{node.lineno}: print"
        for node in _list_nodes(_parse(text), ast.Call)
        if isinstance(node.func, ast.Name) and node.func.id == "print"
    ]


def check_ways(path: PurePosixPath, text: str) -> list[str]:
    """Code asks a way of checking what it does, not which one it is. The simulator's referee and
    plans keep their own notion, and the referee may not borrow the product's."""
    if "referee" in str(path):
        pattern = r"\.checking\b"
    elif _layer(path) and not str(path).startswith(("devnet/sim/", "protocols/ledger/checking/")):
        pattern = r"\b(is_spot|has_tolerance|is_checked_by_workers)\b|isinstance\(\S*checking\b"
        if path.parts[0] in ("protocols", "node") and not READS_VERIFICATION.search(str(path)):
            pattern += r'|\bverification (==|!=|(not )?in) \(?"\w+"'
    else:
        return []
    return [f"{path}: {each[0]}; see docs/adr/0082" for each in re.finditer(pattern, text)]


def check_docstring(path: PurePosixPath, text: str) -> list[str]:
    """Every module that holds anything says what it is for."""
    if not text.strip() or ast.get_docstring(_parse(text)):
        return []
    return [f"{path}: no module docstring"]


def check_integers(path: PurePosixPath, text: str) -> list[str]:
    """Where credits, scores and votes are counted there are no floats and no true division."""
    if not str(path).startswith(INTEGER_PLACES) or str(path).startswith(ESTIMATES):
        return []
    found = []
    for node in _list_nodes(_parse(text), ast.Constant, ast.BinOp, ast.AugAssign, ast.Name):
        if isinstance(node, ast.Constant) and isinstance(node.value, float | complex):
            found.append(f"{path}:{node.lineno}: the float {node.value}")
        elif isinstance(node, ast.BinOp | ast.AugAssign) and isinstance(node.op, ast.Div):
            found.append(f"{path}:{node.lineno}: true division")
        elif isinstance(node, ast.Name) and node.id == "float":
            found.append(f"{path}:{node.lineno}: float")
    return found


def check_hidden_types(path: PurePosixPath, text: str) -> list[str]:
    """No method hides a type that annotations of its class name, as `def list(self) -> list[int]`
    does: from Python 3.14 on they are evaluated when the class is complete."""
    found = []
    for class_ in _list_nodes(_parse(text), ast.ClassDef):
        methods = [x for x in class_.body if isinstance(x, ast.FunctionDef | ast.AsyncFunctionDef)]
        names = {method.name for method in methods}
        hints = [x.annotation for x in class_.body if isinstance(x, ast.AnnAssign)]
        for method in methods:
            hints += [x.annotation for x in ast.walk(method.args) if isinstance(x, ast.arg)]
            hints.append(method.returns)
        found += [
            f"{path}:{node.lineno}: the method {node.id} hides that type"
            for hint in filter(None, hints)
            for node in ast.walk(hint)
            if isinstance(node, ast.Name) and node.id in names
        ]
    return found


def check_no_index(path: PurePosixPath, text: str) -> list[str]:
    """No package index or other host is named where dependencies and checks are described."""
    found = []
    for number, line in enumerate(text.splitlines(), 1):
        if UV_RELEASES in line:
            continue
        hosts = [host for host in URL_HOST.findall(line) if host not in HOSTS_ALLOWED]
        if hosts or INDEX_OPTION.search(line):
            found.append(f"{path}:{number}: {line.strip()}")
    return found


PYTHON_RULES: tuple[Rule, ...] = (
    check_arrows,
    check_rooms,
    check_econode_order,
    check_stages,
    check_own_fields,
    check_flags,
    check_relative_imports,
    check_purity,
    check_broad_except,
    check_unfinished,
    check_sleeps,
    check_print,
    check_ways,
    check_docstring,
    check_integers,
    check_hidden_types,
)
