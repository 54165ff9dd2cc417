"""Plays one seeded history of a workspace, with changes at home and in steps.

A `way` has a `folder`, and the methods `step(script)`, which returns the output and Econode's
lines, `is_trusted()`, `accept()` and `undo()`. After each step:

- the step has seen each edit that was made at home, or its lines name the file;
- each version that the workspace had is still there, has been at home, is held, or was named;
- home has lost nothing that is not in a backup, and its source code is its own.
"""

import random
import re
from pathlib import PurePath

from tests.exec.oracle import read_contents
from tests.exec.trips import read_tree, shell

PROJECT = """
mkdir -p data/deep lib other; touch .project-root; echo 1 | tee test_a.py lib/b.py run.sh
echo 2 | tee data/a.csv data/deep/b.csv other/a.csv; ln -s data/a.csv input.csv; echo K=1 >.env
"""
LOOK = r"""
find . -mindepth 1 \( -type d -printf '%P|d|\0' -o -type l -printf '%P|l|%l\0' -o -type f \
    \( -perm -u+x -printf '%P|x|' -o -printf '%P|f|' \) -exec cat {} ';' -printf '\0' \)
printf '\1'
"""
ABOUT_EDITS = "staying here|older versions|cannot take|only the workspace had|on both sides"
BOTH = (
    "echo @ >data/a.csv",
    "echo @ >data/deep/b.csv",
    "echo @ >data/new@.csv",
    "echo @ >lib/b.py",
    "echo @ >run.sh",
    "echo @ >result.csv",
    "chmod +x run.sh",
    "chmod -x run.sh",
    "chmod +x result.csv",
    "chmod -x result.csv",
    "rm result.csv",
    "rm -r data",
    "rm -r data/deep",
    "mv data moved@",
    "mv -T lib pkg || mv -T pkg lib",
    "mv data/a.csv data/c.csv || mv data/c.csv data/a.csv",
    "rm -rf data; mkdir -p data/deep; echo @ >data/a.csv",
    "rm -rf data; echo @ >data",
    "rm -rf data; ln -s other data",
    "ln -sfn other/a.csv input.csv",
    "rm input.csv; echo @ >input.csv",
)
AT_HOME = (
    *BOTH,
    "echo @ >test_a.py",
    """echo 'password = "tr0ub4dor3x@"' >test_a.py""",
    """echo 'password = "tr0ub4dor3x@"' >test_a.py""",
    "echo K=@ >.env",
    "rm test_a.py",
    "echo @ >data/model.pt",
    "rm -r econode-results",
)
IN_STEPS = (
    *BOTH,
    "echo @ >data/model.pt",
    "echo @ >data/deep/tool.py",
    "echo @ >test_a.py",
    "echo K=@ >.env",
    "ln -s /etc data/outside@",
    "mkdir -p data/node_modules; echo @ >data/node_modules/x.js",
    "mkdir -p runs; echo @ | tee runs/log.csv runs/last.pt",
    "chmod a-w data",
    "chmod a-w data/deep",
    "chmod -R u+w .",
)
SOURCES = ("test_a.py", "lib/b.py", "pkg/b.py")


def is_named(path, text):
    """Whether a text names a path, or one of its folders as a whole."""
    words = {word.rstrip("./:") for word in re.split(r"[\s,;]+", text)}
    groups = {str(parent) for parent in PurePath(path).parents} | {f"*{PurePath(path).suffix}"}
    return bool(words & {path, *groups}) or any(word.startswith(f"{path}/") for word in words)


def read_view(output):
    """The trees that LOOK has printed, as `read_tree` has them."""

    def read(kind, text):
        return {"d": None, "l": text}.get(kind, (text.encode(), kind == "x"))

    views = ([x.split("|") for x in part.split("\0")[:-1]] for part in output.split("\1")[:-1])
    return [{path: read(kind, text) for path, kind, text in view} for view in views]


class WorkspaceOracle:
    def __init__(self, way, backups, seed):
        self.way, self.backups = way, backups
        self.chance = random.Random(seed)
        self.number = 100
        self.unseen = set()
        """The paths that were edited at home, and that no step has seen in that version."""
        self.been_home = set()
        self.there = read_view(way.step(LOOK)[0])[0]

    def draw(self, actions, count):
        lines = []
        for action in self.chance.sample(actions, count):
            self.number += 1
            lines.append(f"({action.replace('@', str(self.number))}) >/dev/null 2>&1 || true\n")
        print(*lines, sep="")
        return "".join(lines)

    def read_home(self):
        tree = read_tree(self.way.folder)
        self.been_home |= {(path, forget_mode(value)) for path, value in tree.items()}
        return tree

    def play(self, count):
        for _ in range(count):
            self.edit()
            self.step()

    def edit(self):
        print("--- at home")
        before = self.read_home()
        if (dice := self.chance.random()) < 0.1:
            print("accept", self.way.accept())
            before = self.read_home()
        elif dice < 0.15:
            print("undo", self.way.undo())
        shell(self.way.folder, self.draw(AT_HOME, self.chance.randrange(3)))
        self.unseen |= {path for path, _ in before.items() ^ self.read_home().items()}

    def step(self):
        print("--- step")
        home = self.read_home()
        output, text = self.way.step(LOOK + self.draw(IN_STEPS, self.chance.randrange(3)) + LOOK)
        print(text)
        seen, left = read_view(output)
        # The report of the step's own changes must not count as naming an edit.
        warnings = " ".join(x for x in text.splitlines() if re.search(ABOUT_EDITS, x))
        for path in sorted(self.unseen):
            if seen.get(path, "absent") != home.get(path, "absent"):
                assert is_named(path, warnings), f"unseen edit of {path}"
                if (path, forget_mode(seen.get(path, "absent"))) in self.been_home:
                    continue  # each later step must name an older version, too
            self.unseen.discard(path)
        held = read_contents(self.way.folder / "econode-results")
        for path, value in self.there.items():
            is_kept = forget_mode(seen.get(path)) == forget_mode(value) or value is None
            is_saved = (path, forget_mode(value)) in self.been_home or forget_mode(value) in held
            assert is_kept or is_saved or is_named(path, warnings), f"lost {path}"
        self.there = left
        now = self.read_home()
        self.unseen = {path for path in self.unseen if now.get(path, 0) == home.get(path, 0)}
        gone = {x[0] for x in set(home.values()) - set(now.values()) if isinstance(x, tuple)}
        assert gone <= read_contents(self.backups, self.way.folder), "lost bytes"
        if not self.way.is_trusted():
            assert all(now.get(x) == home[x] for x in SOURCES if x in home), "replaced source"


def forget_mode(value):
    return value[0] if isinstance(value, tuple) else value
