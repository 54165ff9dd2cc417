"""The four ways in, behind one signature. Each doubles its texts, or copies the end of its file."""

import subprocess
import sys
import time
from contextlib import closing, suppress
from pathlib import Path

import econode
from tests.system.network import make_environment, wait_until

END = 100


class Spent(Exception):
    """The job has stopped, at its budget or by a cancellation."""


class Way:
    def __init__(self, buyer, folder):
        self.buyer, self.folder, self.name = buyer, folder, folder.name
        self.checks, self.budget, self.committee = "all", None, "main"

    def connect(self):
        return econode.connect(self.buyer.home.path, committee=self.committee)

    def list_jobs(self):
        with self.connect() as node:
            return [each for each in node.jobs.list()["jobs"] if each["name"] == self.name]

    def await_tasks(self, count):
        wait_until(lambda: sum(x["tasks"] for x in self.list_jobs()) >= count, "the job's tasks")


class Map(Way):
    def begin(self, node, texts):
        job = {"name": self.name, "key": self.name, "job_budget": self.budget}
        return node.map("double", texts, checks=self.checks, **job)

    def run(self, texts):
        with self.connect() as node:
            try:
                done = sorted(self.begin(node, texts), key=lambda each: each.number)
                return [each.result.decode() for each in done]
            except (econode.Refused, econode.TaskFailed) as error:
                raise Spent(error) from error

    def interrupt(self, texts):
        with self.connect() as node, closing(self.begin(node, texts)) as results:
            next(each for each in results if "." in each.result.task)

    def cut(self, file):
        with self.connect() as node:
            (done,) = node.map("end", [file], params={"count": END})
            return node.files.get(done.result.files[0], self.folder / "got", task=done.result.task)


class Folder(Way):
    def spell(self, texts):
        (self.folder / "in").mkdir(exist_ok=True)
        for number, text in enumerate(texts):
            (self.folder / "in" / f"{number:04}").write_text(text)
        words = ["task", "submit", "--capability", "double", "--dir", self.folder / "in"]
        words += ["--out", self.folder / "out", "--name", self.name, "--checks", self.checks]
        words += ["--job-budget", str(self.budget)] * bool(self.budget)
        return words + ["--committee", self.committee] * bool(self.committee)

    def run(self, texts):
        if (done := self.buyer.econode(*self.spell(texts))).code:
            raise Spent(done.out[-300:] + done.err)
        return [each.read_text() for each in sorted((self.folder / "out").glob("[0-9]*"))]

    def interrupt(self, texts):
        words = [
            sys.executable,
            "-m",
            "node.cli",
            *self.spell(texts),
            "--home",
            self.buyer.home.path,
        ]
        with subprocess.Popen(words, env=make_environment(), stdout=subprocess.DEVNULL) as command:
            try:
                self.await_tasks(17)
            finally:
                command.kill()

    def cut(self, file):
        words = ("--input", file, "--param", f"count={END}", "--out", self.folder / "out")
        assert self.buyer.econode("task", "submit", "--capability", "end", *words).code == 0
        return self.folder / "out" / file.name


class Graph(Way):
    def begin(self, node, texts):
        step = {
            "capability": "double",
            "text": "\n".join(texts),
            "each": "line",
            "most": len(texts),
        }
        step |= {"checks": self.checks, "anywhere": self.committee is None}
        graph = {"name": self.name, "budget": self.budget, "step": {"double": step}}
        return node.submit_graph(graph, key=self.name)

    def run(self, texts):
        with self.connect() as node:
            try:
                return node.wait_graph(self.begin(node, texts)).results["double"].decode().split()
            except (econode.Refused, econode.GraphFailed) as error:
                raise Spent(error) from error

    def interrupt(self, texts):
        with self.connect() as node:
            self.begin(node, texts)
        self.await_tasks(17)
        self.buyer.kill()
        self.buyer.start()
        wait_until(lambda: self.buyer.count_connected() >= 4, "the restart")

    def cut(self, file):
        step = 'capability = "end"\nas_files = true\nparams.count ='
        (path := self.folder / "job.toml").write_text(
            f'[step.a]\nfile = "{file}"\n{step} 9999\n[step.b]\nfrom = "a"\n{step} {END}\n'
        )
        done = self.buyer.econode("task", "submit", "--graph", path, "--out", self.folder, "--json")
        assert done.code == 0, done.out + done.err
        with self.connect() as node:
            assert [each.size for each in node.wait_graph(done.document["id"]).files["b"]] == [END]
        return self.folder / "b" / file.name


class Pool(Way):
    def open(self):
        terms = {"checks": self.checks, "budget": self.budget, "folder": self.folder}
        return econode.Executor(local=0, cache=True, node=self.connect(), name=self.name, **terms)

    def begin(self, pool, texts):
        def double(text):
            while text == "stuck":
                time.sleep(1)
            return text * 2

        return pool.map(double, texts)

    def run(self, texts):
        try:
            with self.open() as self.pool:
                return list(self.begin(self.pool, texts))
        except econode.Error as error:
            raise Spent(error) from error

    def interrupt(self, texts):
        with suppress(KeyboardInterrupt), self.open() as pool:
            _results = self.begin(pool, texts)
            self.await_tasks(2)
            raise KeyboardInterrupt

    def cut(self, file):
        def cut(path, count=END):
            Path("end").write_bytes(path.read_bytes()[-count:])
            return Path("end")

        with self.open() as pool:
            return pool.submit(cut, pool.share(file)).result()
