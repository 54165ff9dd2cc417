"""Runs scripts as a worker does, in this process."""

import pytest

from econode.formats.script import pack, unpack
from econode.work import Result
from node.scripts.prepare import compile_python


@pytest.fixture(scope="session")
def run():
    compile_python()
    from node.scripts import sandbox

    def call(source, data=b"", arguments=(), files=None, fuel=None):
        result = Result(sandbox.run(pack(source, data, arguments, files, fuel)))
        result.task, result.price, result.executor = "", 0, ""
        return unpack(result)

    return call
