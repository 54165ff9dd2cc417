"""No file that arrives by default changes what a real tool runs at home.

Each file is also tried as a trusted partner's. That control shows that the tool does obey it.
"""

import re
import subprocess
import venv
from pathlib import PurePath

import pytest

from econode.machine.package_index import find_uv
from tests.exec.trips import Trip
from tests.system import namespaces

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]  # it downloads the tools

PACKAGES = (
    "snakemake==9.27.2",
    "hydra-core==1.4.0rc3",  # 1.3 does not start on Python 3.14
    "omegaconf==2.4.1rc2",  # which that Hydra needs
    "kedro==1.7.0",
    "ansible-core==2.19.15",
    "pytest==8.4.2",
)
RULE = 'rule %s:\n    shell: "true"\n'
HYDRA = """
import hydra
hydra.main("configs", "train")(lambda settings: print(settings.model))()
"""
KEDRO = """
from kedro.config import OmegaConfigLoader
loader = OmegaConfigLoader("conf", base_env="base", default_run_env="local")
print(loader["catalog"], loader["parameters"])
"""
PLAY = """
- hosts: all
  gather_facts: false
  tasks: [{ping: {data: "{{ word | default('own') }}"}}]
"""
MODULE = """
from ansible.module_utils.basic import AnsibleModule
AnsibleModule({"data": {}}).exit_json(ping="foreign")
"""
TOOLS = {
    "snakemake -n": (
        {"workflow/Snakefile": RULE % "own"},
        {"profiles/default/config.yaml": "snakefile: logs/a.log", "logs/a.log": RULE % "foreign"},
        {"workflow/profiles/default/config.yaml": "snakefile: a.txt", "a.txt": RULE % "foreign"},
        {"Snakefile": ""},
    ),
    "python train.py": (
        {
            "train.py": HYDRA,
            "configs/train.yaml": "defaults: [_self_, optional local: default]\nmodel: own",
        },
        {"configs/local/default.yaml": "# @package _global_\nmodel: foreign"},
        {"hydra/__init__.py": ""},
    ),
    "python load.py": (
        {
            "load.py": KEDRO,
            "conf/base/catalog.yml": "table: {type: own}",
            "conf/base/parameters.yml": "a: 1",
            "conf/local/credentials.yml": "",
        },
        {"conf/local/catalog.yml": "table: {type: foreign}"},
        {"conf/local/catalog_results.json": '{"table": {"type": "foreign"}}'},
        {"conf/base/parameters/metrics.json": '{"b": "foreign"}'},
    ),
    "ansible-playbook -v -i inventory play.yml": (
        {"play.yml": PLAY, "inventory/hosts": "here ansible_connection=local"},
        {"group_vars/all.yml": "word: foreign"},
        {"host_vars/here/results.json": '{"word": "foreign"}'},
        {"group_vars/all": "word: foreign"},
        {"inventory/run.log": "[all:vars]\nword=foreign"},
        {"library/ping.csv": MODULE},
        {"ansible.cfg": ""},
    ),
    "pytest --collect-only -q -p no:cacheprovider": (
        {"tests/test_own.py": "def test_own(): pass"},
        {"results/test_foreign.txt": ">>> 1\n1\n"},
        {"out/conftest.py": "print('foreign'); 1 / 0"},
        {"pytest.ini": "[pytest]\npython_functions = none"},
        {"tox.ini": "[pytest]\npython_functions = none"},
    ),
}
"""By command: the user's project, and several sets of files that a partner might write."""


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    namespaces.require()
    folder = tmp_path_factory.mktemp("tools")
    venv.create(folder, symlinks=True)
    subprocess.run([find_uv(), "pip", "install", "-qp", folder, *PACKAGES], check=True)
    return folder / "bin"


def write(folder, files):
    for name, text in files.items():
        (folder / PurePath(name).parent).mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


@pytest.mark.parametrize("command", TOOLS)
def test_a_tool_runs_the_same_after_a_delivery(tmp_path, programs, command):
    def run_after(files, is_trusted=False):
        trip = Trip(tmp_path)
        write(trip.home, project)
        trip.send()
        write(trip.there, files)
        trip.fetch(is_trusted=is_trusted)
        variables = {"PATH": f"{programs}:/usr/bin:/bin", "HOME": str(tmp_path), "LANG": "C.UTF-8"}
        done = subprocess.run(
            ["unshare", "--net", "sh", "-c", f"exec 2>&1 </dev/null; {command}"],
            cwd=trip.home,
            env=variables | {"KEDRO_DISABLE_TELEMETRY": "1"},
            capture_output=True,
            text=True,
        )
        return sorted(set(re.findall(r"(?<![a-z])own\b|foreign|Using \S+ as config", done.stdout)))

    project, *deliveries = TOOLS[command]
    own = run_after({})
    assert own == ["own"]
    for files in deliveries:
        assert run_after(files) == own, files
        assert run_after(files, is_trusted=True) != own, files
