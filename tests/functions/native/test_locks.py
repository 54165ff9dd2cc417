"""Requirements become a lock of names, versions and hashes, and nothing else gets into one."""

import hashlib
import json
import os
import shutil
import socket
import subprocess
import sys
import tarfile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from econode import Error
from econode.machine import environments, package_index
from econode.machine.environments import (
    Lock,
    Package,
    decode_lock,
    make_lock,
    read_requirements,
    read_script_header,
)
from econode.machine.package_index import MACHINE, PYTHON
from tests.functions.native.wheels import write_wheel

HASH = "ab" * 32
LOCK = Lock("3.11", "x86_64", (Package("a-b", "1.0", (HASH,)), Package("c", "2+cpu", (HASH,))))
NOT_PACKAGES = [
    *("a @ http://127.0.0.1:1/a.whl", "git+http://127.0.0.1:1/a", "./a", "/a", ".", "a/b", "~"),
    *("a-1.0-py3-none-any.whl", "a.tar.gz", "-e a", "--no-binary a", "a --no-binary=a"),
    *("--index-url=x", "a\n--find-links x", "a==1 --hash=md5:00", "a b", "a\0"),
]


def _versions(lock: bytes) -> dict[str, str]:
    return {each.name: each.version for each in decode_lock(lock).packages}


def test_a_lock_has_the_dependencies_and_only_this_platforms_wheels(index):
    wheel = write_wheel(index, "top", "1.0", requires=["greeting"])
    write_wheel(index, "top", "1.0", requires=["greeting"], tag="py3-none-win_amd64")
    lock = decode_lock(make_lock(["Top", "absent; sys_platform == 'win32'"]))
    assert (lock.python, lock.machine) == (PYTHON, MACHINE)
    assert [each.name for each in lock.packages] == ["cloudpickle", "greeting", "top"]
    assert lock.packages[-1].hashes == (hashlib.sha256(wheel.read_bytes()).hexdigest(),)


@pytest.mark.parametrize(
    ("wanted", "installed", "locked"),
    [("greeting", "1.0", "1.0"), ("greeting>1", "1.0", "2.0"), ("greeting", "1.5", "2.0")],
)
def test_an_installed_version_is_preferred_where_it_can_be(index, wanted, installed, locked):
    write_wheel(index, "greeting", "2.0")
    prefer = {"Greeting": installed, "other": "1", "odd name": "?"}
    assert _versions(make_lock([wanted], prefer))["greeting"] == locked


@pytest.mark.parametrize(
    ("installed", "locked"), [("1.0+cpu", "1.0"), ("2.0+cpu", "2.0+cpu"), ("2.0", "2.0")]
)
def test_a_build_that_the_index_lacks_is_locked_as_its_release(index, installed, locked):
    for version in ("3.0", *{"2.0", locked} - {"1.0"}):
        write_wheel(index, "greeting", version)
    write_wheel(index, "top", "1.0", requires=["greeting"])
    assert _versions(make_lock(["top"], {"greeting": installed}))["greeting"] == locked


def test_an_equal_request_needs_no_index_for_a_day(index, tmp_path):
    first = make_lock(["greeting", "cloudpickle"])
    (kept,) = (tmp_path / "cache" / "locks").iterdir()
    kept.write_bytes(first[:-1])
    assert make_lock(["GREETING"]) == first
    shutil.rmtree(index)
    assert make_lock(["greeting"]) == first
    os.utime(kept, (0, kept.stat().st_mtime - environments.CACHED_SECONDS_MAX))
    with pytest.raises(Error, match="cannot be locked"):
        make_lock(["greeting"])


def test_uvs_own_index_comes_before_that_of_pip(index, tmp_path):
    own = shutil.copytree(index, tmp_path / "own")
    write_wheel(index, "greeting", "2.0")
    (tmp_path / "uv.toml").write_text(f'no-index = true\nfind-links = ["{own}"]\n')
    assert _versions(make_lock(["greeting"]))["greeting"] == "1.0"


def test_given_hashes_are_obeyed(index):
    right = hashlib.sha256(next(index.glob("greeting*")).read_bytes()).hexdigest()
    assert make_lock([f"greeting==1.0 --hash=sha256:{right}"]) == make_lock(["greeting"])
    with pytest.raises(Error, match="one of the given hashes"):
        make_lock([f"greeting==1.0 --hash=sha256:{HASH}"])


def test_a_source_package_is_refused_and_not_built(index, tmp_path):
    (tmp_path / "setup.py").write_text(f"open({str(tmp_path / 'built')!r}, 'w')")
    with tarfile.open(index / "raw-1.0.tar.gz", "w:gz") as archive:
        archive.add(tmp_path / "setup.py", "raw-1.0/setup.py")
    with pytest.raises(Error, match="no usable wheels"):
        make_lock(["raw"])
    assert not (tmp_path / "built").exists()


@pytest.mark.parametrize("text", [*NOT_PACKAGES, "", None])
def test_what_names_no_package_is_refused(index, text):
    with pytest.raises(Error) as refused:
        make_lock([text])
    assert refused.value.type == "invalid-requirement"


@pytest.mark.parametrize("text", NOT_PACKAGES)
@pytest.mark.parametrize("field", range(3))
def test_a_lock_that_names_a_url_a_path_or_an_option_is_refused(field, text):
    entry = ["a", "1.0", [HASH]]
    entry[field] = [text] if field == 2 else text
    with pytest.raises(Error, match="lock is invalid"):
        decode_lock(LOCK._replace(packages=(Package(*entry),)).encode())


@pytest.mark.parametrize(
    "data",
    [
        LOCK.encode() + b"\n",
        LOCK.encode().replace(b"lock/1", b"lock/2"),
        LOCK.encode().replace(b'"1.0"', b'"1.0\\n"'),
        LOCK._replace(packages=LOCK.packages * 2).encode(),
        LOCK._replace(packages=(Package("a", "1", ()),)).encode(),
        b"[" * 100_000,
    ],
    ids=range(6),
)
def test_a_lock_has_one_spelling(data):
    assert decode_lock(LOCK.encode()) == LOCK
    with pytest.raises(Error):
        decode_lock(data)


JSON = st.recursive(
    st.none() | st.integers() | st.floats() | st.sampled_from(["a", "1", HASH, "3.11", ""]),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.just(HASH), inner),
)


@given(st.integers(0, len(LOCK.encode())), st.integers(0, 9), st.binary(max_size=4), JSON)
def test_a_damaged_lock_is_refused_or_is_another_lock(at, cut, put, entries):
    damaged = LOCK.encode()[:at] + put + LOCK.encode()[at + cut :]
    odd = json.dumps(["econode/lock/1", "3.11", "x86_64", entries], separators=(",", ":"))
    for data in (damaged, odd.encode()):
        try:
            lock = decode_lock(data)
        except Error:
            continue
        assert lock.encode() == data


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_requirements_are_read_as_people_save_them(tmp_path, encoding):
    (tmp_path / "more").mkdir()
    (tmp_path / "more" / "base.txt").write_text("numpy\n-r ../all.txt\n")
    lines = ["# für uns", "", "pandas[xml] >= 3  # why", "-r more/base.txt", "numpy"]
    lines += ["six==1.17 \\", f"    --hash=sha256:{HASH}", "    # via pandas"]
    (tmp_path / "all.txt").write_bytes("\r\n".join(lines).encode(encoding))
    found = read_requirements(tmp_path / "all.txt")
    assert found == ["pandas[xml] >= 3", "numpy", f"six==1.17 --hash=sha256:{HASH}"]


@pytest.mark.parametrize("line", ["-e .", "-c other.txt", "-r http://127.0.0.1:1/a.txt"])
def test_a_bad_line_is_named(tmp_path, line):
    (tmp_path / "all.txt").write_text(f"numpy\n\n{line}\n")
    with pytest.raises(Error, match=r"all\.txt, line 3"):
        read_requirements(tmp_path / "all.txt")


def test_a_scripts_header_names_its_packages():
    header = '# /// script\r\n# requires-python = ">=3.11.2"\r\n#\r\n# dependencies = ["a>1"]\r\n'
    assert read_script_header(f"\ufeff{header}# ///\r\nimport a\r\n# ///\n") == ["a>1"]
    assert read_script_header("import a\n") == read_script_header("# /// script\n# ///\n") == []


@pytest.mark.parametrize(
    ("inside", "told"),
    [
        ('# dependencies = ["./a"]\n# ///', "URL or path"),
        ('# dependencies = "a"\n# ///', "expected a list"),
        ("# dependencies = [\n# ///", "invalid"),
        ('# requires-python = "<3"\n# ///', "requires Python"),
        ('# dependencies = ["a"]\nimport a', "closed block"),
    ],
)
def test_a_bad_header_is_refused(inside, told):
    with pytest.raises(Error, match=told):
        read_script_header(f"# /// script\n{inside}\n")


def test_the_module_needs_only_the_standard_library():
    root = environments.__file__.rpartition("/econode/")[0]
    subprocess.run(
        [sys.executable, "-S", "-c", "import econode.machine.environments"], cwd=root, check=True
    )


def test_a_missing_folder_of_pips_is_passed_over(monkeypatch, tmp_path):
    monkeypatch.setattr(package_index, "_has_uv_index", lambda: False)
    monkeypatch.delenv("UV_FIND_LINKS", raising=False)
    monkeypatch.setenv("PIP_NO_INDEX", "false")
    monkeypatch.setenv("PIP_FIND_LINKS", f"{tmp_path}/gone {tmp_path}")
    assert package_index.make_command("compile")[1]["UV_FIND_LINKS"] == str(tmp_path)


def test_an_index_out_of_reach_is_named_with_one_cause(monkeypatch):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("UV_DEFAULT_INDEX", "http://{}:{}/".format(*closed.getsockname()))
        monkeypatch.setenv("UV_HTTP_RETRIES", "0")
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        with pytest.raises(
            Error, match=r"cannot reach the package index at \S+ Connection refused"
        ):
            make_lock(["greeting"])
