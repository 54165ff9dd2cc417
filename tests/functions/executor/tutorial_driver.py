"""Runs one script of tutorials.txt with `econode.Executor` in place of `ProcessPoolExecutor`.

`defaults` changes nothing else. `partner` offers the folder, and sends every call away. `mixed` has
an own machine too, but that takes only checks and the calls that are sent home. `tasks` is
like `mixed`, but no call goes directly.
"""

import json
import os

import econode
from tests.functions.executor.placing import send_calls_away

WAY = os.environ["WAY"]
OPTIONS = {"defaults": {}, "partner": {"local": 0, "files": "."}, "mixed": {"files": "."}}
OPTIONS["tasks"] = OPTIONS["mixed"]

if WAY in ("mixed", "tasks"):
    send_calls_away()
    econode.Executor._goes_direct = WAY == "mixed"


class ProcessPoolExecutor(econode.Executor):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options, **OPTIONS[WAY])

    def __exit__(self, *error):
        super().__exit__(*error)
        with open(f"{os.getcwd()}.checks", "w") as file:
            json.dump(self.checks, file)
