"""Reads the commands and programs that the manual shows, and runs them as a reader would."""

import os
import re
import signal
import subprocess
import sys
import textwrap
from contextlib import ExitStack
from pathlib import Path

from node.scripts.prepare import find_cache
from tests.system.network import ROOT, make_environment, wait_until

_GENERATED = ("api", "bounds", "cli", "config", "logs", "metrics", "python")
PAGES = [
    page
    for page in (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")))
    if page.parent.name != "adr"
    and page.stem not in _GENERATED
    and not page.name.startswith("protocol")  # formats
]
BLOCK = re.compile(r"^ *```([^\n]*)\n(.*?)^ *```", re.M | re.S)
"""A block with a title is a file, and its language is then none of those that are run."""
PROGRAMS = (
    "econode|make|docker|kubectl|curl|python3?|clang|ssh|sudo|systemctl|useradd|cp|install|"
    "[A-Z_]+=.*"
)
"""What begins a command in a block of plain text, where output and formulas stand, too."""
REMARK = re.compile(r"\s+#.*|(?<=\S)\s{3,}.*")
PRELUDE = "import econode\nfrom pathlib import Path\n"
S_MAX = 120
HOST = re.compile(r"(?:://|/ip[46]/|/dns[46]?/)([\w.-]+|[\[:][\w:\]]+)|([\w.-]+\.example)\b")


def list_foreign_hosts(command: str) -> list[str]:
    """The hosts other than loopback in a command's URLs, multiaddresses and example names."""
    hosts = map("".join, HOST.findall(command))
    return [host for host in hosts if host not in ("127.0.0.1", "localhost")]


def list_shown(page: Path) -> list[str]:
    """The page's commands and Python programs, in order. A program begins with "# python"."""
    shown = []
    for language, block in BLOCK.findall(page.read_text()):
        text = textwrap.dedent(block)
        if language == "python":
            shown.append(f"# python\n{text}")
        elif language in ("", "sh", "bash", "text"):
            for part in re.sub(r"\\\n\s*", "", text).strip().split("\n\n"):
                lines = [REMARK.sub("", line) for line in part.splitlines()]
                if language == "text":
                    lines = [line for line in lines if re.match(f"({PROGRAMS}) ", line)]
                is_script = re.match(r"[A-Z]+=\$\(", part)  # its lines share variables
                shown += ["\n".join(lines)] if is_script else lines
    return shown


class Desk:
    """A reader's folder and terminal. `home` is the node that commands go to. `stand_ins` replace
    what a reader has to fill in, such as ids; a list gives one value after the other."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.folder, self.stack = folder, stack
        self.home = folder / "home"
        self.stand_ins: dict[str, str | list[str]] = {}
        self.stdin = ""
        self.prelude = ""
        """Statements that give a fragment of a program the names that it uses."""
        self.until = ""
        """If the next command runs until Ctrl-C: what it prints once it works."""
        self.out = ""
        self._count = 0

    def write(self, name: str, content: str | bytes) -> None:
        data = content.encode() if isinstance(content, str) else content
        (self.folder / name).write_bytes(data)

    def type(self, shown: str) -> None:
        """Run what a page shows, and keep its output in `out`."""
        for old, new in self.stand_ins.items():
            values = iter(new) if isinstance(new, list) else None
            shown = re.sub(
                re.escape(old), lambda _, new=new, v=values: next(v) if v else new, shown
            )
        if hosts := list_foreign_hosts(shown):
            raise ValueError(f"give {hosts} a stand-in in tests/system/page_steps.py:\n{shown}")
        if shown.startswith("# python"):
            self.write("shown.py", self._complete(shown))
            shown = "python shown.py"
        until, self.until = self.until, ""
        process, log = self.start(shown)
        if until:
            wait_until(lambda: until in log.read_text() or process.poll() is not None, shown)
            assert process.poll() is None, f"{shown}\n{log.read_text()}"
            os.killpg(process.pid, signal.SIGINT)
        code = process.wait(S_MAX)
        self.out = log.read_text(errors="replace")
        assert code in ((0, 130) if until else (0,)), f"{shown}\n{self.out}"

    def start(self, command: str) -> tuple[subprocess.Popen, Path]:
        """The shell that runs a command until the test ends, and the file of its output."""
        self._count += 1
        user = self.folder / f"user-{self._count}"
        user.mkdir()
        (user / ".econode").symlink_to(self.home)
        (user / "in").write_text(self.stdin)
        environment = make_environment() | {
            "HOME": str(user),
            "XDG_CACHE_HOME": str(find_cache().parent),  # else the interpreter is compiled anew
            "ECONODE_HOME": str(self.home),
            "ECONODE_NETWORK_MULTICAST": "false",
            "ECONODE_SHARING_PRIORITY": "normal",
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "no_proxy": "127.0.0.1",
        }
        with (user / "in").open() as given, (user / "out").open("w") as out:
            process = subprocess.Popen(
                ["bash", "-e", "-c", command],
                cwd=self.folder,
                env=environment,
                stdin=given,
                stdout=out,
                stderr=out,
                start_new_session=True,
            )
        self.stack.callback(_end, process)
        return process, user / "out"

    def _complete(self, program: str) -> str:
        if program.startswith("# python\nimport"):
            return program
        if "async with" in program:
            body = textwrap.indent(program, "    ")
            return f"{PRELUDE}import asyncio\nasync def main():\n{body}\nasyncio.run(main())"
        body = textwrap.indent(self.prelude + program, "    ")
        return f"{PRELUDE}with econode.connect() as node:\n{body}"


def _end(process: subprocess.Popen) -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
