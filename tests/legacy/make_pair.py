"""Runs two owners' nodes of a release, and keeps their homes as `homes/COMMIT-pair.tar.xz`.

    python -m tests.legacy.make_pair COMMIT

Ann has bought from Bob: a model's answers, an agent's, a command in her own image, and half of a
sweep. The archive also has her project and her cache. Never replace an archive; its keys are of no
other use. This needs gcc on x86-64.
"""

import json
import shutil
import sqlite3
import subprocess
import sys
import tarfile
import time
from contextlib import closing
from pathlib import Path

import httpx

from devnet.bench.jobs.gates import SCRIPT, Gates
from node.home.folder import Home
from node.tasks import unread_store
from tests.legacy.make_homes import FOLDER
from tests.legacy.pairs import AGENT, Pair, find_job
from tests.models import servers
from tests.models.owners import list_models
from tests.sandbox.containers.images import make_layer, write_layout
from tests.waiting import wait_until

ORIGIN = Path("/tmp/econode-kept")
"""The folder in which the homes are made. Records name the project by its path in there."""
NOTE = b"from the image\n"
MODEL, ANSWERS = "kept-model", 3
INPUTS, DONE_INPUTS = "pqrs", "pq"
SHOW_NOTE = r"""
static long call(long number, long a, long b, long c) {
    __asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c) : "rcx", "r11", "memory");
    return number;
}
void _start(void) {
    char text[64];
    call(1, 1, (long)text, call(0, call(2, (long)"/note.txt", 0, 0), (long)text, sizeof text));
    call(60, 0, 0, 0);
}
"""
"""Prints /note.txt without a C library, so that the archive holds nobody else's program."""
LEFT_OUT = {"native", "scratch", "node.log", "node.json", "lock"}


def ask_model(pair: Pair) -> None:
    home = Home(pair.folder / "ann")
    client = httpx.Client(base_url=f"{home.load_info().api_url}/openai/v1", trust_env=False)
    client.headers["authorization"] = f"Bearer {home.token_path.read_text().strip()}"
    with client, servers.serving(servers.Plain, MODEL) as server:
        pair.run("bob", "serve", "--openai", server.url, "--permanent")
        wait_until(lambda: MODEL in list_models(client), "the model", 60)
        asked = {"model": MODEL, "messages": [{"role": "user", "content": "one two"}]}
        for _ in range(ANSWERS):
            client.post("chat/completions", json=asked, timeout=60).raise_for_status()
        pair.run("bob", "serve", "--openai", server.url, "--withdraw")


def hire_agent(pair: Pair) -> str:
    """Ann rates one answer wrong, and accepts two. Returns the task that she has not read."""
    pair.configure("bob", lambda text: text + AGENT)
    pair.wait_offer("ann", "words", pair.get("bob", "status")["peer_id"])
    with pair.visit("ann") as node:
        node.rate(node.run("words", "one"), False)
        node.run("words", "one two", accept=lambda _: True)
        task = node.submit("words", "one two three")
    pair.wait("ann", lambda node: node.task(task)["state"] == "delivered", "get a result")
    pair.run("ann", "task", "accept", task)

    def is_copied() -> bool:
        if not (path := pair.folder / "ann" / unread_store.FILE).exists():
            return False
        with closing(sqlite3.connect(path)) as db:
            return bool(db.execute("SELECT 1 FROM results").fetchone())

    wait_until(is_copied, "the unread result's copy", 120)
    return task


def run_in_image(pair: Pair) -> None:
    program = pair.folder / "show"
    flags = "-xc", "-static", "-nostdlib", "-fno-stack-protector", "-s", "-o", program, "-"
    subprocess.run(["gcc", *flags], input=SHOW_NOTE.encode(), check=True)
    with tarfile.open(pair.folder / "layer.tar", "w") as layer:
        layer.add(program, "bin/show")
    layers = (pair.folder / "layer.tar").read_bytes(), make_layer(("note.txt", NOTE))
    image = write_layout(pair.folder / "image", *layers)
    assert NOTE.decode() in pair.run("ann", "exec", "-y", "--image", image, "/bin/show")


def begin_sweep(pair: Pair) -> str:
    gates = Gates(pair.folder)
    cores = str(pair.get("bob", "queue")["own"]["cores"])
    job = find_job(pair.sweep("ann", INPUTS, SCRIPT, "--detach", "--retry", "--cores", cores))
    for name, following in zip(DONE_INPUTS, INPUTS[1:], strict=False):
        wait_until(lambda x=name, y=following: gates.open(x) or gates.list_waiting(y), "a run", 60)
    pair.wait("ann", lambda node: node.jobs.get(job)["done"] == len(DONE_INPUTS), "count them")
    return job


def keep(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    path = Path(member.name)
    is_left_out = len(path.parts) == 2 and path.name in LEFT_OUT
    return None if is_left_out or member.isfifo() else member


def main(commit: str) -> None:
    ORIGIN.mkdir()
    with closing(Pair(ORIGIN, commit)) as pair:
        pair.pair()
        for name in pair.names:
            pair.run(name, "name", "set", name)
        ask_model(pair)
        kept = {"unread": hire_agent(pair)}
        pair.run("bob", "peers", "--disallow", pair.get("ann", "status")["peer_id"])
        run_in_image(pair)
        kept["sweep"] = begin_sweep(pair)
    (ORIGIN / "kept.json").write_text(json.dumps(kept | {"stopped_s": time.time()}))
    with tarfile.open(FOLDER / f"{commit}-pair.tar.xz", "x:xz") as tar:
        for name in ("kept.json", *pair.names, "project-ann", "cache-ann/folders"):
            tar.add(ORIGIN / name, name, filter=keep)
    shutil.rmtree(ORIGIN)


if __name__ == "__main__":
    main(*sys.argv[1:])
