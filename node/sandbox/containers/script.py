"""Writes the shell script that starts a buyer's command inside its container.

The buyer's arguments and variables are only in this script, so they cannot affect bubblewrap.
"""

import re
import shlex
from collections.abc import Mapping, Sequence

from econode.agents.calling import RunFailed
from node.machine.gpus import VISIBLE_DEVICES_VARIABLE
from node.sandbox.containers.cores import has_own_cpus
from node.sandbox.containers.host_programs import (
    ENV,
    GPU_FOLDER,
    NICE,
    SHELL,
    find_setsid,
    name_program,
)
from node.sandbox.containers.spec import SYSTEM_PATH, Spec

USER = "econode"
PROXY_PORT = 3128
_THREAD_COUNTS = ("OMP_NUM_THREADS", "PYTHON_CPU_COUNT")
"""The variables that give the number of cores where the CPUs do not, and in a checked run, whose
threads must not depend on the owner's load. Elsewhere they would overrule a binding. OpenBLAS, MKL
and `nproc` follow the first, so a program that lowers it still controls them.
"""
_PROXIES = ("http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY")
_EXPORTABLE = re.compile(r"(?!(E?UID|PPID|OPTIND|SHELLOPTS|BASH\w*)$)[A-Za-z_]\w*", re.ASCII)
"""Matches the names a shell can export: identifiers, except its own such as UID or BASH_ENV."""
_TO_NODE = "<&9 >&9 2>/dev/null 9<&-"
_SPARE_PROCESSES = 16
"""The kernel permits so many processes beyond the limit, so that the node sees it exceeded."""


def _list_variables(spec: Spec) -> dict[str, str]:
    variables = {"PATH": SYSTEM_PATH, "HOME": spec.home, "LANG": "C.UTF-8", "SHELL": "/bin/sh"}
    variables |= dict.fromkeys(("USER", "LOGNAME"), spec.account.name if spec.account else USER)
    if spec.watched_environment is not None or not has_own_cpus(spec):
        variables |= dict.fromkeys(_THREAD_COUNTS, str(spec.cores))
    if spec.has_network:
        variables |= dict.fromkeys(_PROXIES, f"http://127.0.0.1:{PROXY_PORT}")
        variables |= dict.fromkeys(("no_proxy", "NO_PROXY"), f"localhost,127.0.0.1,::1,{USER}")
    if spec.gpus:  # CUDA numbers only the devices that it can open
        variables[VISIBLE_DEVICES_VARIABLE] = ",".join(map(str, range(len(spec.gpus))))
    variables |= spec.variables
    if spec.gpus and not spec.has_host_system:
        for name in ("PATH", "LD_LIBRARY_PATH"):
            variables[name] = f"{variables.get(name, '')}:{GPU_FOLDER}".removeprefix(":")
    if spec.programs:
        variables["PATH"] = f"{spec.programs}:{variables['PATH']}"
    return variables


def render_start_script(spec: Spec) -> bytes:
    """The script. It prints a line, awaits one, and takes descriptors 3 to 5 as its streams."""
    processes = spec.limits.processes_max + _SPARE_PROCESSES
    lines = [
        "if ulimit -u >/dev/null 2>&1; then set -- -u; else set -- -p; fi",  # dash has -p
        f'[ "$(ulimit -H $1)" -lt {processes} ] 2>/dev/null || ulimit $1 {processes} || exit',
        "echo",
        "read -r _ || exit",
        "exec <&3 >&4 2>&5 3<&- 4>&- 5>&-",
    ]
    if spec.umask is not None:
        lines.append(f"umask {spec.umask:03o}")
    if spec.working_folder:
        lines.append(f"cd {shlex.quote(f'{spec.path}/{spec.working_folder}')} || exit")
    setsid = name_program(spec, find_setsid())
    idle_shell = [*name_program(spec, SHELL), "-s"]  # see `shells`
    argv = idle_shell if spec.is_workspace else spec.argv
    launcher = [*setsid, "-c", "--"] if spec.has_terminal else []
    *exports, last = render_exec(spec, argv, _list_variables(spec), launcher)
    lines += exports
    if spec.is_workspace:
        lines.append(f"exec {_TO_NODE}")
    elif spec.takes_shells:
        lines += [f"{shlex.join([*setsid, '-f', *idle_shell])} {_TO_NODE}", "exec 9<&-"]
    return encode_script([*lines, last])


def render_exec(
    spec: Spec, argv: Sequence[str], variables: Mapping[str, str], launcher: Sequence[str] = ()
) -> list[str]:
    """The lines that export the variables, and last the one that starts the command."""
    if not argv or argv[0].startswith("-"):
        raise RunFailed("crashed", f"expected a program's name, got {list(argv[:1])}")
    lines = []
    unexportable = []
    for name, value in variables.items():
        if not name or "=" in name:
            raise RunFailed("crashed", f"expected a variable's name without =, got {name[:80]!r}")
        if _EXPORTABLE.fullmatch(name):
            lines.append(f"export {name}={shlex.quote(value)}")
        else:  # only these go through `env`, whose arguments all of the host's users can read
            unexportable.append(f"{name}={value}")
    prefix = [*name_program(spec, ENV), "--", *unexportable] if unexportable else []
    if unexportable and "=" in argv[0]:  # `env` would take the program for a variable
        prefix += [*name_program(spec, NICE), "-n", "0"]
    return [*lines, f"exec {shlex.join([*launcher, *prefix, *argv])}"]


def encode_script(lines: Sequence[str]) -> bytes:
    script = "\n".join(lines) + "\n"
    # Refuse NUL, and the surrogates that `surrogateescape` cannot encode.
    if re.search("[\0\ud800-\udc7f\udd00-\udfff]", script):
        raise RunFailed("crashed", "expected text in arguments and variables, got other bytes")
    return script.encode(errors="surrogateescape")
