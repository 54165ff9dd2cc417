"""Applies one seeded series of runs and edits to two copies of a project, and compares them.

The `control` copy runs everything at home. The other runs through a `way`, which has a `folder`,
`is_trusted`, the `exit_code` of its last call, and these methods: `run(script)`,
`run_as_token(script)`, `start(script)`, `finish(job)`, `accept(paths)` and `each(script, inputs)`.
The runs and `finish` return the output and Econode's lines; the last two only the lines. A way may
have further methods, which `list_accidents` names. After each step:

- if the exit code is 0, a next step finds what it finds in the control, or finds nothing; if it
  is not, something differs;
- a run has seen exactly what the control's run saw, also if results were held, or it has named
  each file that it lacks;
- the copies are equal, or Econode has named each difference;
- each store is one version of itself, and each version of the user's files still exists.
"""

import os
import random
import re
import shlex
import shutil
import sqlite3
import sys
from contextlib import closing
from fnmatch import fnmatchcase
from pathlib import PurePath

from tests.exec.trips import read_tree, shell

PROJECT = """
mkdir data out grid.zarr; echo code | tee train.py out/plot.py; echo 1 > data/a.csv
echo head > table.csv; echo 1 | tee grid.zarr/.zarray grid.zarr/0; echo 0 > out/last.pt
ln -s data/a.csv input.csv; echo 1 > Case.csv; touch .project-root
mkdir build; echo 1 > build/CMakeCache.txt; printf '\\177ELF0' > build/app
git init -q . 2>/dev/null; git add train.py .project-root
"""
LOOK = """
find . -name .git -prune -o -name 'econode-*' -prune -o -type f -exec cksum {} + -o -print |
LC_ALL=C sort
"""
INSERT = (
    f"$(ls {os.path.realpath(sys.executable)} || echo python)"
    " -ISc \"import sqlite3; db = sqlite3.connect('runs.db');"
    " db.executescript('pragma journal_mode=wal; create table if not exists t(n);"
    " insert into t values(@)'); db.close()\""
)
ACTIONS = (
    "echo @ >> out/last.pt",
    "echo @ >> out/last.pt; cp out/last.pt out/step@.pt; ln -sf step@.pt out/latest",
    "mkdir -p .state/rules; cat train.py >> .state/rules/seen; echo @ > .state/@",
    "cd grid.zarr; n=$(cat .zarray || echo 0); echo @ > $n; echo $((n+1)) > .zarray",
    "echo @ >> table.csv",
    "cat input.csv > out/plot.png; echo @ > metrics.json",
    "mkdir -p runs/@; echo @ | tee runs/@/MLmodel runs/@/model.pkl runs/@/params.json",
    "mv runs old@",
    "rm -r runs",
    "rm -r .state",
    "mv data/a.csv data/b.csv || mv data/b.csv data/a.csv",
    "mv Case.csv case.csv || mv case.csv Case.csv",
    "if [ -d it ]; then rm -r it; echo @ > it; else rm -f it; mkdir it; : > it/a; fi",
    "echo @ >> out/plot.py; for n in 1 2 3 4 5 6 7 8 9; do echo @ > out/epoch$n.pt; done",
    INSERT,
    "printf '\\177ELF@' > build/app; echo @ > build/.ninja_log",
    "mkdir -p .toolcache; echo @ >> .toolcache/index",
    "echo @ > model@.pkl",
)
SERIES = ("out/*.pt", "runs/*/model.pkl", "model*.pkl")
"""A next step may take the newest file that matches one of these."""
TOOLS_OWN = (".toolcache", "build/.ninja_log")
SOURCES = ("train.py", "out/plot.py")
STORES = ("grid.zarr/", "runs.db")


def is_named(path, text):
    """Whether a text names a path, something in it, or a folder or pattern that covers it."""
    words = {word.rstrip(".") for word in re.split(r"[\s,;]+", text)}
    if path in SOURCES:
        return path in words
    groups = {f"{parent}/" for parent in PurePath(path).parents}
    if "/" not in path:
        groups.add(f"*{PurePath(path).suffix}")
    return bool(words & {path, *groups}) or any(word.startswith(f"{path}/") for word in words)


def list_differences(first, second):
    return sorted({name for name, _ in first.items() ^ second.items()})


def read_contents(*folders):
    return {x.read_bytes() for folder in folders for x in folder.rglob("*") if x.is_file()}


class Oracle:
    def __init__(self, way, backups, seed):
        self.way, self.backups = way, backups
        self.chance = random.Random(seed)
        self.control = way.folder.with_name("control")
        self.number = 0
        self.text = ""
        shell(way.folder, PROJECT + self.fill(INSERT))
        self.copy(self.control)
        self.concurrent_steps = (self.edit_during_run, self.two_jobs, self.open_database, self.each)
        self.steps = (self.edit, self.detach, self.take_advice, self.run_at_home, self.twins)
        self.steps += (self.agent, self.withheld)
        self.accidents = self.list_accidents()

    def list_accidents(self):
        """The steps that need a further method of the way."""
        needs = {
            "stop": self.stopped,
            "peek": self.fetch_while_running,
            "restart": self.restarted,
            "run_into_head": self.closed_pipe,
            "pass_weeks": self.fetch_after_weeks,
            "run_with": self.variable,
        }
        return tuple(step for method, step in needs.items() if hasattr(self.way, method))

    def play(self, count):
        steps = [*[self.run] * 7, *self.steps, *self.concurrent_steps, *self.accidents]
        for step in self.chance.choices(steps, k=count):
            self.perform(step)
        self.settle()

    def perform(self, step):
        print(f"--- {step.__name__}")
        step()

    def fill(self, action):
        self.number += 1
        return f"({action.replace('@', str(self.number))}) >/dev/null 2>&1 || true\n"

    def draw(self):
        script = "".join(map(self.fill, self.chance.sample(ACTIONS, 3)))
        print(script)
        return script

    def copy(self, target):
        shutil.rmtree(target, ignore_errors=True)
        skip = shutil.ignore_patterns("econode-results", ".git")
        return shutil.copytree(self.way.folder, target, symlinks=True, ignore=skip)

    def in_both(self, script):
        shell(self.control, script)
        shell(self.way.folder, script)

    # --- checks -----------------------------------------------------------------------------------

    def check_delivery(self, before, text, made, start=None):
        """The folder was `before`, and the run has turned `start` into the folder `made`."""
        print(text)
        self.text = text
        now, result = read_tree(self.way.folder), read_tree(made)
        differences = set(list_differences(now, result))
        if start is not None:  # other work has gone on meanwhile
            changed = set(list_differences(start, result))
            differences &= changed
            for path in list_differences(start, before):
                is_file = isinstance(before.get(path), tuple)
                assert not is_file or now.get(path) == before[path], f"lost update of {path}"
        self.check_exit_code(now, result, differences, may_differ=start is not None)
        # The line about what was written must not count as naming a difference.
        warnings = text[re.search("held in|out of date|note:|not delivered|$", text).start() :]
        unnamed = [path for path in differences if not is_named(path, warnings)]
        assert not unnamed, f"unnamed difference: {unnamed}\n{text}"
        for store in STORES:
            old, new, present = (
                {x: tree[x] for x in tree if x.startswith(store)} for tree in (before, result, now)
            )
            assert present in (old, new), f"mixed store {store}"
        self.check_users_files(before)

    def check_exit_code(self, now, result, differences, may_differ):
        if self.way.exit_code:
            assert differences or may_differ, f"needless exit code {self.way.exit_code}"
            assert re.search("--accept|Copy what|Close what", self.text), "no way to accept"
            return
        old = [x for x in differences if now.get(x) and not x.startswith(TOOLS_OWN)]
        assert not old, f"old file after exit code 0: {old}"
        for pattern in SERIES:
            found, made = ({x for x in tree if fnmatchcase(x, pattern)} for tree in (now, result))
            lacking = (made - found) & differences
            assert not (found and lacking), f"old series after exit code 0: {pattern}"

    def check_nothing_replaced(self, before):
        now = read_tree(self.way.folder)
        replaced = [path for path in before if now.get(path, "gone") != before[path]]
        assert not replaced, f"an unfinished run has replaced {replaced}"

    def check_users_files(self, before):
        now = read_tree(self.way.folder)
        gone = {x[0] for x in set(before.values()) - set(now.values()) if isinstance(x, tuple)}
        assert not gone or gone <= read_contents(self.backups), "lost bytes"
        if not self.way.is_trusted:
            assert all(now[name] == before[name] for name in SOURCES), "replaced source"

    def settle(self):
        """Accept all that waits. The copies must then be equal."""
        if "out of date" in self.text:
            self.text = self.way.accept([".", *(x for x in SOURCES if is_named(x, self.text))])
        assert read_tree(self.way.folder) == read_tree(self.control), f"unsettled: {self.text}"
        assert not (self.way.folder / "econode-results").exists()

    def keep_own_versions(self):
        """End a conflict as a user could, by deleting what is held."""
        shutil.rmtree(self.way.folder / "econode-results", ignore_errors=True)
        self.copy(self.control)
        self.text = ""

    # --- steps ------------------------------------------------------------------------------------

    def run(self, run=None, script=None):
        script = LOOK + (script or self.draw())
        before = read_tree(self.way.folder)
        output, text = (run or self.way.run)(script)
        assert output == shell(self.control, script), f"other start: {text}"
        self.check_delivery(before, text, self.control)
        assert not (self.way.is_trusted and "held" in text and "twin" not in script)

    def detach(self):
        self.run(lambda script: self.way.finish(self.way.start(script)))

    def edit(self):
        self.in_both(self.fill("echo @ >> train.py; echo @ > data/new@.csv"))

    def run_at_home(self):
        self.settle()
        # Hidden state that no run has delivered would need the user's consent.
        has_state = (self.control / ".state").exists()
        actions = [action for action in ACTIONS if has_state or ".state" not in action]
        actions = [action for action in actions if not any(x in action for x in TOOLS_OWN)]
        self.in_both(self.fill(self.chance.choice(actions)))

    def take_advice(self):
        if advice := re.search(r"take the results: .* --accept (.*)", self.text):
            before = read_tree(self.way.folder)
            self.check_delivery(before, self.way.accept(shlex.split(advice[1])), self.control)
            left = list_differences(read_tree(self.way.folder), read_tree(self.control))
            assert set(left) <= set(SOURCES)

    def twins(self):
        self.settle()
        self.run(script=self.fill("echo lower@ > twin@.csv; echo upper@ > TWIN@.csv"))
        both = {b"%b%d\n" % (word, self.number) for word in (b"lower", b"upper")}
        assert both <= read_contents(self.way.folder)
        self.keep_own_versions()

    def agent(self):
        """A token's held results count in its own next run, and in no run of the owner."""
        if self.way.is_trusted:  # nothing would be held
            return
        self.settle()
        self.way.run_as_token(self.fill("echo agent@ >> train.py; echo agent@ > agent.pt"))
        self.run(script="cat train.py")
        assert is_named("train.py", self.text), "the token's held change is not named"
        output, _ = self.way.run_as_token("cat train.py agent.pt")
        assert output.count(f"agent{self.number}") == 2, "the token has lost its results"
        self.keep_own_versions()

    def withheld(self):
        self.settle()
        test = self.way.folder / "test_login.py"
        test.write_text('log_in(password="Winter24!")')
        for _ in range(2):
            output, text = self.way.run(LOOK)
            assert output == shell(self.control, LOOK), f"other start: {text}"
            assert is_named(test.name, text), "unnamed withheld file"
        test.unlink()

    def stopped(self):
        """Econode ends a command. Its files replace nothing, and the next run continues."""
        self.settle()
        before = read_tree(self.way.folder)
        script = self.draw() + self.fill("echo half@ > table.csv")
        text = self.way.stop(script)
        assert self.way.exit_code, "exit code 0 after a stop"
        assert read_tree(self.way.folder) == before, f"an unfinished run has delivered: {text}"
        shell(self.control, script)
        output, text = self.way.run(LOOK)
        assert output == shell(self.control, LOOK), f"other start: {text}"
        self.check_nothing_replaced({"table.csv": before["table.csv"]})
        assert self.way.exit_code, "old file after exit code 0: table.csv"
        self.keep_own_versions()

    def fetch_while_running(self, go_on=None):
        self.settle()
        before = read_tree(self.way.folder)
        first = self.fill("echo half@ > table.csv; echo @ > so-far@.log")
        second = self.draw() + self.fill("echo whole@ >> table.csv")
        job = self.way.peek(first, second)
        assert self.way.exit_code, "old file after exit code 0: table.csv"
        self.check_nothing_replaced(before)
        assert any(name.startswith("so-far") for name in read_tree(self.way.folder).keys() - before)
        shell(self.control, go_on(job, second) if go_on else first + second)
        before = read_tree(self.way.folder)
        self.check_delivery(before, self.way.finish(job)[1], self.control)

    def restarted(self):
        """The seller restarts, and the run takes another course. Nothing of the first one stays."""

        def restart(job, script):
            self.way.restart(job)
            return script

        self.fetch_while_running(restart)

    def closed_pipe(self):
        """As at home, the writer ends, and its shell goes on."""
        script = self.draw() + "yes || true\n" + self.draw()
        before = read_tree(self.way.folder)
        text = self.way.run_into_head(script)
        shell(self.control, f"({script}) | head -n 1")
        self.check_delivery(before, text, self.control)

    def fetch_after_weeks(self):
        def run(script):
            job = self.way.start(script)
            self.way.pass_weeks(job, 3)
            return self.way.finish(job)

        self.run(run)

    def variable(self):
        """A run has a variable that is set at home, or it is refused."""
        self.settle()
        script = self.fill('echo "${SCALE@:-1}" >> table.csv')
        name = f"SCALE{self.number}"
        before = read_tree(self.way.folder)
        text = self.way.run_with(script, name, "1000", is_sent=False)
        assert self.way.exit_code, "dropped variable"
        assert name in text
        assert read_tree(self.way.folder) == before
        text = self.way.run_with(script, name, "1000", is_sent=True)
        shell(self.control, f"{name}=1000; {script}")
        self.check_delivery(before, text, self.control)

    def begin(self, script, name):
        made = self.copy(self.control.with_name(name))
        start = read_tree(made)
        shell(made, script)
        return self.way.start(script), made, start

    def end(self, job, made, start):
        before = read_tree(self.way.folder)
        self.check_delivery(before, self.way.finish(job)[1], made, start)

    def edit_during_run(self):
        self.settle()
        job = self.begin(self.draw() + "cp train.py built.log", "first")
        hidden = (".state", *TOOLS_OWN)
        edit = self.chance.choice([x for x in ACTIONS if not any(name in x for name in hidden)])
        shell(self.way.folder, self.fill(edit) + self.fill("echo @ >> train.py"))
        self.end(*job)
        built, source = (self.way.folder / name for name in ("built.log", "train.py"))
        assert built.stat().st_mtime_ns < source.stat().st_mtime_ns
        self.keep_own_versions()

    def two_jobs(self):
        self.settle()
        jobs = [self.begin(self.draw(), name) for name in ("first", "second")]
        for job in self.chance.sample(jobs, 2):
            self.end(*job)
        self.keep_own_versions()

    def open_database(self):
        self.settle()
        path = self.way.folder / "runs.db"
        with closing(sqlite3.connect(path, isolation_level=None)) as db:
            db.execute("insert into t values('mine')")
            _, text = self.way.run(self.fill(INSERT))
            db.execute("insert into t values('mine')")
            rows = db.execute("select * from t").fetchall()
        with closing(sqlite3.connect(path)) as db:
            assert db.execute("select * from t").fetchall() == rows, "damaged database"
        assert is_named("runs.db", text.splitlines()[-1])
        assert self.way.exit_code
        self.keep_own_versions()

    def each(self):
        self.settle()
        self.number += 1
        inputs = [f"{self.number}{letter}" for letter in "abc"]
        script = "echo $(ls out | wc -l) > out/{}.csv; echo row >> table.csv; echo {} > clash.csv"
        seen = shell(self.control, "ls out | wc -l")
        before = read_tree(self.way.folder)
        text = self.way.each(script, inputs)
        now = read_tree(self.way.folder)
        assert {int(now[f"out/{x}.csv"][0]) for x in inputs} == {int(seen)}
        assert now["table.csv"][0] == before["table.csv"][0] + 3 * b"row\n"
        assert {f"{x}\n".encode() for x in inputs} <= read_contents(self.way.folder)
        assert is_named("clash.csv", text.splitlines()[-1])
        self.check_users_files(before)
        self.keep_own_versions()
