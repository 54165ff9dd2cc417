"""The most frequent words in a folder: `python map_reduce.py FOLDER [PATTERN]`.

Each file is counted by a task, and one more adds up. Both scripts travel with their tasks.
"""

import asyncio
import sys
from pathlib import Path

import econode
from econode.plain_text import NotText, decode

MAP = r"""
import collections, json, re, sys
print(json.dumps(collections.Counter(re.findall(r"[^\W\d_]+", sys.stdin.read().lower()))))
"""
REDUCE = """
import collections, json, sys
total = collections.Counter()
for line in sys.stdin:
    total.update(json.loads(line))
for word, count in total.most_common(10):
    print(count, word)
"""
AT_ONCE = asyncio.Semaphore(16)


def read(folder, pattern):
    for path in sorted(filter(Path.is_file, Path(folder).rglob(pattern))):
        try:
            yield decode(path.read_bytes())
        except (NotText, OSError) as error:
            print(f"left out {path}: {error}", file=sys.stderr)


async def run(node, script, text):
    async with AT_ONCE:  # agents ask more for a longer input
        done = await node.run_script(script, text, budget=200 + len(text) // 100, seconds=300)
    if done.exit_code:
        raise RuntimeError(done.errors)
    return done.output.decode()


async def main(folder=Path(__file__).parents[1] / "adr", pattern="*"):
    texts = list(read(folder, pattern))
    if not texts:
        raise SystemExit(f"no text in {folder} has a name like {pattern}")
    async with econode.connect() as node:
        counts = await asyncio.gather(*(run(node, MAP, text) for text in texts))
        print(await run(node, REDUCE, "".join(counts)), end="")


asyncio.run(main(*sys.argv[1:3]))
