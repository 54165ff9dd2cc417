"""Unmodified programs find an ordinary Linux in a container."""

import itertools
import os
import signal

import pytest
import trio

from econode.agents.calling import RunFailed
from node.machine.priority import NORMAL
from node.sandbox.containers.container import open_container
from node.sandbox.containers.cores import CpuLease
from node.sandbox.containers.spec import Mount, has_program
from tests.sandbox.containers.running import PATH, PYTHON, make_spec, python, run, shell, start

POOL = """
import multiprocessing, sys
if __name__ == "__main__":
    context = multiprocessing.get_context(sys.argv[1])
    with context.Pool(2) as pool, context.Manager() as manager:
        print(manager.list(pool.map(abs, [-1, -2])))
"""
JAVA = "class A { public static void main(String[] a) { System.out.println(7); } }"
PROGRAMS = {
    "cat": ("cat /dev/stdin >/dev/stdout", "given"),
    "whoami": ("whoami; touch ~/a /tmp/a /var/tmp/a /dev/shm/a", "econode"),
    "ls": ("ls /sys/class/net", ""),
    "awk": ("awk 'BEGIN { print 7 }'", "7"),
    "yes": ("yes | head -1", "y"),
    "timeout": ("timeout 0.01 sleep infinity || echo $?", "124"),
    "gcc": ("echo 'int main() { return 7; }' >a.c; make -s a; ./a || echo $?", "7"),
    "javac": (f"echo '{JAVA}' >A.java; java A.java", "7"),
    "Rscript": ("Rscript -e 'cat(unlist(parallel::mclapply(1:2, abs)))'", "1 2"),
    "fc-match": ("fc-match sans >/dev/null", ""),
    "zdump": ("TZ=Asia/Tokyo date -d @0 +%H", "09"),
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_system_programs_work(tmp_path, name):
    if not has_program(name):
        pytest.skip(f"this system lacks the program {name}")
    source, expected = PROGRAMS[name]
    assert trio.run(lambda: run(tmp_path, shell(source), given=b"given")) == expected


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
async def test_multiprocessing_works(tmp_path, method):
    (tmp_path / "pool.py").write_text(POOL)
    mounts = [Mount(tmp_path / "pool.py", f"{PATH}/code/pool.py")]
    assert await run(tmp_path, [PYTHON, "code/pool.py", method], mounts=mounts) == "[1, 2]"
    assert os.listdir(tmp_path / "folder") == []


async def test_the_container_reaches_itself_by_name(tmp_path):
    source = """
        server = socket.create_server(("localhost", 0))
        socket.create_connection((socket.gethostname(), server.getsockname()[1]))
    """
    await run(tmp_path, python(source))


@pytest.mark.parametrize("path", ["/tmp", "/tmp/a/b", "/Users/é x", "/root", "/usr/src/app"])
async def test_the_folder_is_at_the_buyers_path(tmp_path, path):
    await run(tmp_path, shell("pwd >made"), path=path)
    assert (tmp_path / "folder/made").read_text() == f"{path}\n"
    assert os.listdir(tmp_path) == ["folder"]


async def test_exit_codes_are_a_shells(tmp_path):
    assert await run(tmp_path, shell("exit 3"), 3) == ""
    assert await run(tmp_path, shell("kill -9 $$"), 137) == ""
    assert "absent: not found" in await run(tmp_path, ["absent"], 127)
    assert "Permission denied" in await run(tmp_path, ["/etc/hosts"], 126)


async def test_arguments_and_variables_arrive_unchanged(tmp_path):
    text = "a 'b' \"$HOME\" `c`\n\\ é"
    variables = dict.fromkeys(("HOME", "a.b", "OPTIND", "IFS"), text)
    found = await run(tmp_path, ["printenv", *variables], variables=variables)
    assert found == "\n".join(variables.values())
    assert await run(tmp_path, ["printf", "%s|", "", text]) == f"|{text}|"


@pytest.mark.parametrize("cores", [1, 200])
async def test_a_program_counts_the_cores_that_it_pays_for(tmp_path, cores):
    source = "print(os.cpu_count()); os.system('nproc; grep -c ^processor /proc/cpuinfo')"
    assert (await run(tmp_path, python(source), cores=cores)).split() == [str(cores)] * 3


def test_a_borrower_has_the_cpus_that_no_other_container_holds():
    cpus = range(1_000, 1_008)
    borrower, reserver = CpuLease(1, cpus, borrows_up_to=4), CpuLease(2, cpus)
    borrower.hold()
    for _ in range(3):
        assert len(shared := borrower.read_cpus()) == 4
        reserver.hold()
        assert sorted([*borrower.read_cpus(), *reserver.read_cpus()]) == sorted(shared)
        assert len(reserver.read_cpus()) == 2
        reserver.release()
    borrower.release()


async def test_a_signal_reaches_the_commands_group(tmp_path):
    source = "trap : INT; tail -f /etc/hostname || exit $(($? + 1))"
    async with start(tmp_path, shell(source)) as (container, output):
        await output.receive_some()
        container.send_signal(signal.SIGINT)
        assert await container.wait(trio.current_time) == 131


async def test_a_terminal_stays_one(tmp_path):
    master, slave = os.openpty()
    spec = make_spec(tmp_path, shell("test -t 1; printf x >/dev/stdout"))
    with os.fdopen(master), os.fdopen(slave):
        async with open_container(spec, slave, slave, slave) as container:
            assert await container.wait(trio.current_time) == 0
        assert os.read(master, 1) == b"x"


def test_only_system_programs_are_found(tmp_path):
    (tmp_path / "own").touch(0o755)
    assert all(map(has_program, ["sh", "/bin/sh"]))
    others = ["", "\0", "bin/sh", f"{tmp_path}/own", f"/usr/..{tmp_path}/own", "x" * 5_000]
    assert not any(map(has_program, others))


async def test_a_kill_is_put_down_to_memory_if_the_kernel_has_counted_one(tmp_path, monkeypatch):
    counts = itertools.count()
    monkeypatch.setattr(
        "node.sandbox.containers.container.count_memory_kills", lambda: next(counts)
    )
    with pytest.raises(RunFailed, match=r"ran out of memory.* of its 512 MiB") as failed:
        await run(tmp_path, shell("kill -9 $$"))
    assert failed.value.reason != "memory"  # that would blame the command
    assert await run(tmp_path, shell("exit 1"), 1) == ""


@pytest.mark.parametrize(("reserves", "expected"), [(True, "1"), (False, "2")])
async def test_the_nodes_own_work_takes_no_core_from_a_command(tmp_path, reserves, expected):
    cpus = NORMAL._replace(cpus=tuple(sorted(os.sched_getaffinity(0))[:2]))
    count = python("print(len(os.sched_getaffinity(0)))")
    async with start(tmp_path / "tool", shell("sleep infinity"), priority=cpus, reserves=reserves):
        found = await run(tmp_path, count, priority=cpus, cores=2, borrows_up_to=2)
    assert found == min(expected, str(len(cpus.cpus)))
