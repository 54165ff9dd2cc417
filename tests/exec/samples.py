"""Small programs of the kinds that an Executor cannot carry: a command, and its files."""


def python(source):
    return "python main.py", {"main.py": source}


SAMPLES = {
    "queues": python("""
import multiprocessing as mp
def work(jobs, results):
    for number in iter(jobs.get, None):
        results.put(number**3)
jobs, results = mp.Queue(), mp.Queue()
workers = [mp.get_context("fork").Process(target=work, args=(jobs, results)) for _ in range(3)]
[each.start() for each in workers]
[jobs.put(each) for each in [*range(50), None, None, None]]
print(sorted(results.get() for _ in range(50)))
"""),
    "spawn and a manager": python("""
import multiprocessing as mp, pickle
def work(shared, number):
    shared[number] = number * 2
if __name__ == "__main__":
    context = mp.get_context("spawn")
    with context.Manager() as manager, context.Pool(2) as pool:
        shared = manager.dict()
        pool.starmap(work, [(shared, number) for number in range(9)])
        open("model.pkl", "wb").write(pickle.dumps(sorted(shared.items())))
"""),
    "shared memory": python("""
import multiprocessing as mp
from multiprocessing.shared_memory import SharedMemory
block, total = SharedMemory(create=True, size=8), mp.Value("i")
def work(at):
    block.buf[at] = at
    with total.get_lock():
        total.value += at
with mp.get_context("fork").Pool(2) as pool:
    pool.map(work, range(8))
print(bytes(block.buf), total.value)
block.unlink()
"""),
    "threads and SQLite": python("""
import sqlite3, pathlib
from concurrent.futures import ThreadPoolExecutor
db = sqlite3.connect(pathlib.Path(__file__).resolve().with_name("runs.db"))
db.executescript("pragma journal_mode=wal; create table t(n)")
with db, ThreadPoolExecutor(4) as pool:
    db.executemany("insert into t values(?)", zip(pool.map(abs, range(-99, 0))))
db.close()
"""),
    "a server on loopback": python("""
import http.server, threading, urllib.request
server = http.server.HTTPServer(("localhost", 0), http.server.SimpleHTTPRequestHandler)
threading.Thread(target=server.serve_forever, daemon=True).start()
print(len(urllib.request.urlopen(f"http://localhost:{server.server_port}/main.py").read()))
"""),
    "checkpoints, then a crash": python("""
import os, subprocess, sys
os.makedirs("work/old")
for step in range(3):
    subprocess.run([sys.executable, "-c", f"open('work/new', 'w').write('{step}')"])
    os.replace("work/new", f"work/{step}.ckpt")
os.symlink("2.ckpt", "work/latest")
os.rename("work", "done")
sys.exit(7)
"""),
    "make with C": (
        "make -j2",
        {
            "Makefile": "sum.txt: sum\n\t./sum > $@\nsum: sum.c\n\tcc -fopenmp -o $@ $<\n",
            "sum.c": "#include <stdio.h>\nint main() { long s = 0;\n"
            "#pragma omp parallel for reduction(+:s)\n"
            'for (int i = 0; i < 99999; i++) s += i; printf("%ld", s); }\n',
        },
    ),
    "xargs": (
        "bash run.sh",
        {
            "run.sh": "seq 999 | split -l 200 - part; ls part* | xargs -P4 -n1 gzip -n\n"
            "comm -12 <(zcat part* | sort) <(sort keep) | awk '{s += $1} END {print s}'; rm keep",
            "keep": "5\n77\n",
        },
    ),
    "forking Perl": (
        "perl run.pl",
        {
            "run.pl": "for $n (1..3) { fork or do {"
            ' open F, ">$n.out"; print F $n; exit } } 1 while wait > 0'
        },
    ),
    "R": (
        "Rscript run.R",
        {
            "run.R": "draw <- function(n) { set.seed(n); mean(rnorm(99)) }\n"
            "means <- unlist(parallel::mclapply(1:6, draw, mc.cores = 2))\n"
            'write.csv(means, "means.csv"); print(summary(means))\n'
        },
    ),
}
