"""Count the words of all files in a folder: `python many_files.py FOLDER`."""

import sys
from pathlib import Path

import econode

with econode.connect() as node:
    files = sorted(path for path in Path(sys.argv[1]).rglob("*") if path.is_file())
    failed = 0
    for done in node.map("word-count", files):  # as they end, 128 under way at most
        try:
            print(done.input, done.result.decode())
        except econode.TaskFailed as error:
            failed += 1
            print(done.input, error, file=sys.stderr)
sys.exit(1 if failed else 0)
