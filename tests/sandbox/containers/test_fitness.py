"""Owners learn why containers do not work, and only GPUs that pass their self-test are listed."""

import os
import shutil
import subprocess
from types import SimpleNamespace

import pytest

from node.maintenance import doctor
from node.native.promise import TARGET
from node.sandbox.containers import bubblewrap, cards, fitness, gpus, host_programs
from node.sandbox.containers.cards import CardState
from node.sandbox.containers.spec import Mount
from tests.sandbox.containers.images import make_system
from tests.sandbox.containers.running import python, run, shell

DRIVER = """
#include <fcntl.h>
static int cell;
int cuInit() { return 0; }
int cuDriverGetVersion(int *version) { *version = 12040; return 0; }
int cuDeviceGetCount(int *count) { *count = 3; return 0; }
int cuDeviceGet(int *device, int index) { *device = index; return 0; }
int cuDeviceGetUuid(char *uuid, int device) { uuid[15] = (device + 1) % 3; return 0; }
int cuCtxCreate_v2() { return open("/dev/nvidia2", O_RDWR) < 0 ? 0 : 2; }
int cuMemGetInfo_v2(long *free, long *total) { *free = 5 << 20; return 0; }
int cuModuleLoadData() { return 0; }
int cuModuleGetFunction() { return 0; }
int cuMemAlloc_v2(int **memory) { *memory = &cell; return 0; }
int cuLaunchKernel(void *f, int a, int b, int c, int d, int e, int g, int h, void *s, int ***p) {
    ***p = open("/dev/nvidia1", O_RDWR) < 0 ? 0 : 42;
    return 0;
}
int cuMemcpyDtoH_v2(int *target, int *memory) { *target = *memory; return 0; }
"""
"""A stand-in for NVIDIA's library. Card 0 miscalculates, 2 is full, and CUDA counts 1 first."""
UUID = "GPU-00000000-0000-0000-0000-00000000000"


async def test_a_trial_leaves_nothing(tmp_path):
    assert await fitness.find_obstacle(tmp_path) == ""
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize(
    ("file", "text", "remedy"),
    [
        ("proc/sys/user/max_user_namespaces", "0", "sudo sysctl"),
        ("proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1", "bwrap-userns-restrict"),
        ("proc/self/attr/apparmor/current", "docker-default (enforce)", "--security-opt"),
    ],
)
async def test_a_refusal_comes_with_its_remedy(tmp_path, monkeypatch, file, text, remedy):
    (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / file).write_text(text)
    if "docker" in text:
        (tmp_path / ".dockerenv").touch()
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    monkeypatch.setattr("node.machine.engines.ROOT", tmp_path)
    monkeypatch.setattr(bubblewrap, "find_bubblewrap", lambda: os.devnull)  # permission denied
    assert remedy in await fitness.find_obstacle(tmp_path)


def test_the_doctor_tries_a_container(monkeypatch):
    config = SimpleNamespace(capability=[SimpleNamespace(target=TARGET)])
    monkeypatch.setattr(doctor, "read_config", lambda _: config)
    monkeypatch.setattr(cards, "list_gpus", list)
    assert [each.level for each in doctor.check_containers(None)] == ["ok"]
    monkeypatch.setattr(fitness, "find_bubblewrap", lambda: None)
    (finding,) = doctor.check_containers(None)
    assert "apt install bubblewrap" in finding.remedy


@pytest.fixture
def driver(tmp_path, monkeypatch):
    """Makes three stand-in GPUs, and returns the mount of their library."""
    if not shutil.which("gcc"):
        pytest.skip("this system lacks the program gcc")
    for name in ("nvidia0", "nvidia1", "nvidia2", "nvidiactl"):
        (tmp_path / name).symlink_to(os.devnull)
    for number in "012":
        (tmp_path / number).mkdir()
        facts = f"GPU UUID: \t {UUID}{number}\nDevice Minor: \t {number}\n"
        (tmp_path / number / "information").write_text(facts)
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    monkeypatch.setattr("node.machine.gpus.DEVICES", tmp_path)
    monkeypatch.setattr(gpus, "DRIVER", tmp_path)
    command = ["gcc", "-shared", "-fPIC", "-xc", "-", "-o", tmp_path / "libcuda.so.1"]
    subprocess.run(command, input=DRIVER, text=True, check=True)
    return Mount(tmp_path / "libcuda.so.1", "/driver/libcuda.so.1")


async def test_only_granted_gpus_are_visible(tmp_path, driver):
    command = shell("cd /dev; echo nvidia* $CUDA_VISIBLE_DEVICES")
    assert await run(tmp_path, command) == "nvidia*"
    assert await run(tmp_path, command, gpus=[f"{UUID}1"]) == "nvidia1 nvidiactl 0"


async def test_an_image_gets_its_gpu_with_the_hosts_driver(tmp_path, monkeypatch, driver):
    listing = f"\tlibcuda.so.1 (libc6,x86-64) => {driver.source}\n"
    read_output = host_programs._read_output
    monkeypatch.setattr(
        host_programs, "_read_output", lambda *x: listing if "-p" in x else read_output(*x)
    )
    monkeypatch.setattr(host_programs, "is_system_path", bool)
    source = "print(ctypes.CDLL('libcuda.so.1').cuInit(), *sorted(os.listdir('/dev')))"
    image = make_system(tmp_path / "image")
    found = await run(tmp_path, python(source), gpus=[f"{UUID}1"], image=image)
    assert [x for x in found.split() if "nvidia" in x or x == "0"] == ["0", "nvidia1", "nvidiactl"]
    assert "libcuda.so.1: cannot open" in await run(tmp_path, python(source), 1, image=image)


async def test_each_card_is_known_by_cudas_order_and_its_own_trial(tmp_path, monkeypatch, driver):
    without_driver = await cards.examine_cards(tmp_path)
    assert ["libcuda" in card.obstacle for card in without_driver.cards] == [True] * 3
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path))
    command, mounts = cards._plan_trial()
    plan = ["env", "LD_LIBRARY_PATH=/driver", *command], [*mounts, driver]
    monkeypatch.setattr(cards, "_plan_trial", lambda: plan)
    found, cuda = await cards.examine_cards(tmp_path)
    assert cuda == (12, 4)
    assert [(x.name, x.uuid[-1], x.state, x.free_bytes) for x in found] == [
        ("0", "1", CardState.READY, 5 << 20),
        ("1", "2", CardState.FULL, 0),
        ("2", "0", CardState.BROKEN, None),
    ]
    in_use = found[1]._replace(state=CardState.READY)
    assert (await cards.examine_cards(tmp_path, [in_use])).cards[1] == in_use
