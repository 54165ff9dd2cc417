"""Plays one seeded history of sweeps and chains, and compares it with the same work at home.

The `control` copy runs each job in turn, and every input of a sweep, resumed or not. The other copy
goes through a `way`, which has a `folder` and these methods:

- `submit(order, after, avoided)` returns a job and Econode's lines. No job starts before `advance`;
- `advance()` returns when no job can go on by itself;
- `read_state(job)` is "done", "failed", "paused" or "waiting";
- `fetch(job)` and `undo(job)`.

A resumed sweep is told to redo its inputs after an edit. After each step the copies are equal.
"""

import csv
import random
import re
import shutil
import subprocess
from dataclasses import dataclass, replace

from tests.exec.oracle import list_differences
from tests.exec.trips import read_tree, shell

PROJECT = """
mkdir data out; touch .project-root; for x in a b c d; do echo $x > data/$x.txt; done
printf 'data/a.txt\\ndata/b.txt\\n' > first.txt; printf 'data/c.txt\\ndata/d.txt\\n' > second.txt
printf 'name,factor,offset\\na,1,0\\nb,2,0\\n' > recipe.txt; echo 1 > settings.txt
echo '! grep -q bad $1 && (echo code0; cat $1 $2) > out/$(basename $1 .txt).csv' > copy.sh
echo '! grep -q bad $1 && (echo code0 $2 $3; cat $1) > $4' > scale.sh
"""
IGNORING = "git init -q . 2>/dev/null; printf 'out/\\nplan.csv\\n' > .gitignore"
EDITS = (
    "echo @ > data/a.txt",
    "echo @ > data/b.txt",
    "echo @ > data/c.txt",
    "echo bad@ > data/b.txt",
    "echo bad@ > data/d.txt",
    "echo @ > data/new@.txt",
    "echo @ > settings.txt",
    "sed -i 's/code[0-9]*/code@/' copy.sh scale.sh",
    "printf 'name,factor,offset\\na,1,0\\nc,@,0\\n' > recipe.txt",
    "printf 'name,offset,factor\\na,1,0\\nb,2,0\\n' > recipe.txt",
)
RESULT_EDITS = ("rm -f out/a.csv", "rm -f out/scaled_a.csv", "rm -f out/*", "echo @ > out/c.csv")
"""A chain would pause for these, so they come only between steps."""
REPAIR = "sed -i s/bad/fixed/ data/*"
SELLERS = "one", "two"


@dataclass(frozen=True)
class Order:
    argv: tuple[str, ...]
    each: str | None = None
    resumes: bool = False
    may_attend: bool = False
    """Whether the way may run it in the foreground, since no other job waits meanwhile."""
    after_edit: str | None = "redo"

    @property
    def has_columns(self):
        return self.each == "plan.csv"


def script(text):
    return Order(("sh", "-c", text))


COPIES = [
    Order(("sh", "copy.sh", "{}", "settings.txt"), each)
    for each in ("first.txt", "second.txt", "data/*.txt")
]
GENERATE = script("cat recipe.txt > plan.csv")
SCALE = Order(
    ("sh", "scale.sh", "data/{name}.txt", "{factor}", "{offset}", "out/scaled_{name}.csv"),
    "plan.csv",
)
REPORT = script("grep -r '' out | sort > report.csv")


def list_commands(folder, order):
    if order.each is None:
        return [order.argv]
    if order.has_columns:
        rows = csv.DictReader((folder / order.each).read_text().splitlines())
        return [[word.format(**row) for word in order.argv] for row in rows]
    if "*" in order.each:
        inputs = [str(path.relative_to(folder)) for path in folder.glob(order.each)]
    else:
        inputs = (folder / order.each).read_text().split()
    return [[word.format(text) for word in order.argv] for text in inputs]


class PipelineOracle:
    def __init__(self, way, seed):
        self.way = way
        self.chance = random.Random(seed)
        self.control = way.folder.with_name("control")
        self.number = 0
        self.text = ""
        shell(way.folder, PROJECT + (IGNORING if seed % 2 else ""))
        self.copy()
        self.steps = (self.sweep, self.undo, self.generated_table, self.join, self.two_sweeps)

    def play(self, count):
        for step in self.chance.choices([*self.steps, self.sweep], k=count):
            self.perform(step)

    def perform(self, step):
        print(f"--- {step.__name__}")
        self.edit((*EDITS, *RESULT_EDITS))
        step()
        self.compare()

    def copy(self):
        shutil.rmtree(self.control, ignore_errors=True)
        shutil.copytree(self.way.folder, self.control, ignore=shutil.ignore_patterns(".git"))

    def in_both(self, text):
        self.number += 1
        print(text := text.replace("@", str(self.number)))
        shell(self.control, text)
        shell(self.way.folder, text)

    def edit(self, edits=EDITS):
        while self.chance.random() < 0.5:
            self.in_both(self.chance.choice(edits))

    def run_at_home(self, order):
        commands = list_commands(self.control, order)
        codes = [
            subprocess.run(argv, cwd=self.control, check=False).returncode for argv in commands
        ]
        return "failed" if any(codes) else "done"

    def submit(self, order, *after):
        avoided = self.chance.choice((None, *SELLERS))
        job, text = self.way.submit(order, after, avoided)
        print(job, order, after, avoided, text)
        self.text += text
        return job

    def finish(self, job, expected):
        self.way.advance()
        state = self.way.read_state(job)
        assert state == expected, f"other ending: {state}"
        print(text := self.way.fetch(job))
        notes = re.findall(r"note: (.*) \(it changed here", text)
        assert not re.search(r"\.csv", " ".join(notes)), "a result counts as an edit"

    def compare(self):
        there, here = read_tree(self.way.folder), read_tree(self.control)
        assert not list_differences(there, here), "unnamed difference"
        assert not (self.way.folder / "econode-results").exists(), "held results"
        self.text = ""

    def draw_sweep(self):
        orders = [*COPIES, SCALE] if (self.control / "plan.csv").exists() else COPIES
        return replace(self.chance.choice(orders), resumes=self.chance.random() < 0.8)

    # --- steps ------------------------------------------------------------------------------------

    def sweep(self):
        order = replace(self.draw_sweep(), may_attend=self.chance.random() < 0.5)
        job, state = self.submit(order), self.run_at_home(order)
        self.finish(job, state)
        self.compare()
        if state == "done":  # else running everything again would pass
            self.finish(self.submit(replace(order, resumes=True, may_attend=False)), "done")
            assert "all inputs have succeeded before" in self.text, "needless run"

    def undo(self):
        order = self.draw_sweep()
        job = self.submit(order)
        self.way.advance()
        self.way.fetch(job)
        self.way.undo(job)
        self.compare()
        order = replace(order, resumes=True)
        self.finish(self.submit(order), self.run_at_home(order))

    def go_on(self, job, state):
        """What may happen between two links of a chain that has not failed."""
        self.edit([edit for edit in EDITS if "bad" not in edit])
        if self.chance.random() < 0.3:
            self.finish(job, state)

    def generated_table(self):
        self.in_both(REPAIR)
        after = ()
        for order in (GENERATE, replace(SCALE, resumes=self.chance.random() < 0.5), REPORT):
            if after:
                self.go_on(*after, "done")
            after = (self.submit(order, *after),)
            assert self.run_at_home(order) == "done"
        self.finish(*after, "done")

    def join(self):
        self.in_both(REPAIR)
        jobs = []
        for order in (self.chance.choice(COPIES), script("cat settings.txt data/* > all.csv")):
            jobs.append(self.submit(order))
            self.go_on(jobs[-1], self.run_at_home(order))
        order = script("cat all.csv out/* > joined.csv")
        self.finish(self.submit(order, *self.chance.sample(jobs, 2)), self.run_at_home(order))

    def two_sweeps(self):
        """A report waits for a sweep that fails. Resuming the other sweep must not start it."""
        self.in_both(f"{REPAIR}; echo bad@ > data/b.txt")
        first, second = (replace(order, resumes=True) for order in COPIES[:2])
        failed = self.submit(COPIES[0])
        report = self.submit(REPORT, failed)
        self.way.advance()
        assert self.run_at_home(first) == "failed"
        if self.chance.random() < 0.5:
            self.finish(failed, "failed")
        self.edit(EDITS[2:3])
        self.finish(self.submit(second), self.run_at_home(second))
        assert self.way.read_state(report) == "paused", "another sweep's follower has started"
        self.in_both(REPAIR)
        self.edit(EDITS[:1])
        resumed = self.submit(first)
        self.run_at_home(first)
        if self.chance.random() < 0.5:
            self.finish(resumed, "done")
        self.finish(report, self.run_at_home(REPORT))
