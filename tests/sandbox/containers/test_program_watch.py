"""A watched container notes the programs that it uses, however briefly."""

import shutil

import trio

from node.sandbox.containers.spec import Mount
from tests.sandbox.containers.running import shell, start


async def digest(top, script, environment=()):
    options = {"mounts": environment, "watched_environment": environment}
    async with start(top, shell(script), **options) as (container, _):
        assert await container.wait(trio.current_time) == 0
        return container.programs.compute_digest()


async def test_the_digest_follows_the_programs_and_nothing_else(tmp_path):
    plain = await digest(tmp_path, "echo 1 | cat")
    assert len(plain) == 32
    assert await digest(tmp_path, "cat /etc/hosts | cat >copy") == plain
    assert await digest(tmp_path, "echo 1 | cat; (echo 2 | sort)") != plain


async def test_another_version_of_a_program_has_another_digest(tmp_path):
    digests = []
    for name, extra in (("a", b""), ("b", b""), ("c", b"patched")):
        (folder := tmp_path / name).mkdir()
        with open(shutil.copy(shutil.which("cat"), folder), "ab") as program:
            program.write(extra)
        digests.append(await digest(tmp_path, "/tools/cat /dev/null", [Mount(folder, "/tools")]))
    assert digests[0] == digests[1] != digests[2]
