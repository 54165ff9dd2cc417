"""The buyer's side: which environment comes, what stays behind, and the description's format."""

import hashlib
import json
import subprocess
import sys
from pathlib import Path

import pytest

from econode.errors import Error
from econode.exec.describe.options import Options
from econode.exec.describe.packages import CommandPackages
from econode.exec.display import Display
from econode.exec.environments.description import decode_description
from econode.exec.folders.sending.consent import FolderConsent
from econode.functions.capture import modules
from econode.functions.capture.locking import Locker
from econode.machine.package_index import MACHINE
from econode.project.target import TargetPlatform
from node.problem import Problem
from tests.exec.environments.samples import make_descriptions
from tests.functions.native.wheels import write_wheel


def list_names(description):
    return [each.name for each in decode_description(description).read_lock().packages]


def test_plain_tools_bring_nothing(buyer):
    assert buyer.capture("gzip") == buyer.capture("true") == b""
    del buyer.variables["VIRTUAL_ENV"]
    assert buyer.capture("sed") == b""
    assert decode_description(buyer.capture(".venv/bin/python")).prefix == str(buyer.prefix)


def test_a_line_of_plain_tools_brings_no_inactive_python(buyer):
    def brings_python(line):
        return bool(buyer.capture("sh", arguments=["-ec", line]))

    assert brings_python("true")
    del buyer.variables["VIRTUAL_ENV"]
    plain = ["cd a && sort b 2>&1 | uniq -c >c; exit 3", "echo $(nproc)"]
    others = ["ls;tool", "ls&tool", "ls\ntool", 'echo "$(tool)"', "echo `tool`", "cat <(tool)"]
    others += ["$X", "./ls", "PATH=. ls", "echo {}", "ls&2to3", "tar -x --to-command=./a.py"]
    assert list(filter(brings_python, plain + others)) == others


def test_only_a_change_starts_a_process(buyer, monkeypatch):
    first = buyer.capture()
    with monkeypatch.context() as patch:
        patch.delattr(subprocess, "Popen")
        assert buyer.capture() == first
    buyer.install("tool")
    assert list_names(buyer.capture()) == ["tool"]


def test_what_the_index_lacks_is_carried_and_an_outside_folder_is_named(buyer, tmp_path):
    buyer.install("tool")
    buyer.install("private").unlink()
    buyer.install("special", "2+cpu").unlink()
    write_wheel(buyer.index, "special", "2")
    buyer.install_editable("outer", tmp_path)
    assert list_names(buyer.capture()) == ["tool"]
    assert list(buyer.carried) == ["private", "special"]
    reason = "outside the folder; `econode exec --include` sends it"
    assert buyer.warnings == [f"left out of the environment: outer in {tmp_path} ({reason})"]
    included = buyer.capture(sent_folders=[str(buyer.folder), str(tmp_path)])
    assert decode_description(included).files["outer.pth"] == str(tmp_path)


def test_another_processor_gets_the_same_versions_and_its_own_dependencies(buyer):
    other = "aarch64" if MACHINE == "x86_64" else "x86_64"
    buyer.install("tool")
    buyer.install("pure").unlink()
    with (buyer.site / "pure-1.dist-info/METADATA").open("a") as metadata:
        metadata.write(f"Requires-Dist: last; platform_machine == '{other}'\n")
    buyer.install("built", files={"built.so": ""}).unlink()
    buyer.install("fast").unlink()
    needs = ["tool>=2", "pure", *(f"{x}; platform_machine == '{other}'" for x in ("more", "gone"))]
    wheel = write_wheel(buyer.index, "fast", "1", None, needs, f"py3-none-manylinux_2_17_{other}")
    for name in ("fast", "tool", "more", "last"):
        write_wheel(buyer.index, name, "2")
    packages = decode_description(buyer.capture(target=TargetPlatform(other))).read_lock().packages
    assert [package[:2] for package in packages] == [
        ("fast", "1"),
        ("last", "2"),
        ("more", "2"),
        ("tool", "1"),
    ]
    assert packages[0].hashes == (hashlib.sha256(wheel.read_bytes()).hexdigest(),)
    assert list(buyer.carried) == ["pure"]
    for difference in (
        f"Linux on {other}",
        "only there: last 2, more 2",
        "gone (needed",
        "built 1 (no",
    ):
        assert difference in str(buyer.warnings)


def test_a_broken_python_stops_only_commands_that_ask_for_it(buyer):
    (buyer.prefix / "bin/python").unlink()
    with pytest.raises(Problem, match="cannot be inspected"):
        buyer.capture("sh")
    del buyer.variables["VIRTUAL_ENV"]
    assert buyer.capture("sh") == b""
    assert "stays behind" in buyer.warnings[0]


def test_an_executor_warns_of_another_build(index, monkeypatch):
    write_wheel(index, "torch", "2.0")
    monkeypatch.setattr(modules, "list_versions", lambda: {"torch": "2.0+cpu"})
    warnings = []
    Locker([], False, warnings.append, MACHINE).lock("f", {"torch"}, "")
    assert "torch 2.0 (here 2.0+cpu)" in warnings[0]


@pytest.mark.parametrize(
    "change",
    [
        *({"files": {name: ""}} for name in ("../a", "/a", "a/..", "a\0", "")),
        *({"prefix": path} for path in ("/", "a", "/a/../b", "/a\n")),
        {"scripts": {"a/b": ""}},
        {"variables": {"A=": ""}},
        {"conda": [["noarch/../../other/noarch/a-1-0.conda", "a" * 64]]},
        {"lock": ""},
    ],
)
def test_invalid_descriptions_are_refused(change):
    with pytest.raises(Error, match="invalid"):
        decode_description(json.dumps(json.loads(make_descriptions()[0]) | change).encode())


def test_a_probe_describes_an_outside_package_only_after_the_users_yes(buyer, tmp_path):
    (tmp_path / "library").mkdir()
    buyer.install_editable("outer", tmp_path / "library")
    (buyer.folder / "econode.toml").write_text('include = ["../library"]')
    consent = FolderConsent(bytes(buyer.folder))
    options = Options(argv=["python"], variables=buyer.variables)
    packages = CommandPackages(options, Display(print))
    assert b"outer.pth" not in packages.capture_widest(consent, "bob", TargetPlatform()).description
    consent.record(["bob"], consent.proposed, is_agreed=True)
    assert b"outer.pth" in packages.capture_widest(consent, "bob", TargetPlatform()).description


def test_a_plain_script_takes_none_of_the_systems_packages(buyer, tmp_path):
    python = Path(sys.base_prefix, "bin", f"python3.{sys.version_info.minor}")
    buyer.variables = {"PATH": str(tmp_path), "PYTHONUSERBASE": str(buyer.prefix)}
    (tmp_path / "python3").symlink_to(python)
    buyer.install("tool")
    (buyer.folder / "plain.py").write_text("#!/usr/bin/env python3\nimport os")
    for program, *arguments in (["python3", "plain.py"], ["./plain.py"]):
        assert list_names(buyer.capture(program, arguments=arguments)) == []
    assert buyer.warnings == []
    assert list_names(buyer.capture("python3", arguments=["-c", "import tool"])) == ["tool"]
