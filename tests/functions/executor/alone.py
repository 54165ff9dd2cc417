"""An Executor whose node knows no seller, for tests of the own machine that need no network."""

import contextlib
import os
import warnings
from types import SimpleNamespace

import econode
from econode.formats.file_list import NamedFile
from econode.functions import executor


class Caller:
    def ignore_outages(self):
        pass

    async def ask_json(self, method, path, *_, **__):
        if path == "/v1/status":
            return {"trading": {"works": True}}
        if path == "/v1/trusted":
            return {"peers": []}
        raise econode.Refused(404, "unknown-capability", "nobody offers it", "", "")


def put(path, **_):
    return NamedFile(os.urandom(32), path.stat().st_size, path.name)


client = SimpleNamespace(_caller=Caller(), files=SimpleNamespace(put=put))
executor.connect_anew = lambda _: contextlib.nullcontext(client)
warnings.filterwarnings("ignore", "this machine works alone")
Executor = executor.Executor
