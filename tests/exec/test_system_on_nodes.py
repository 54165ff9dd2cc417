"""`econode exec` in a copy of a small home system, on a network that `up` and `join` have made."""

import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import venv
from contextlib import closing
from pathlib import Path
from subprocess import DEVNULL, PIPE

import pytest

from devnet.bench.jobs.lab import Lab
from econode.exec.place.system_answers import BASE, record_answer
from node.sandbox.containers.bubblewrap_path import find_bubblewrap
from tests.exec.home_system import TOKEN, HomeSystem, converse
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.sandbox.containers.systems import require_fuse
from tests.waiting import wait_until

ECONODE = str(Path(sys.executable).with_name("econode"))
GREET = "#!/bin/sh\ncat /usr/share/greet/words /etc/tool.conf\n"
GREETING = "hello\ncolour = blue\n"
HIDE_FUSE = 'mount --bind /dev/null /dev/fuse && exec "$@"'
RSCRIPT = """#!/bin/sh
IFS=:; for library in ${R_LIBS:-$HOME/R/library} /usr/lib/R/library; do
    case $1 in -*) echo econode-folder=$library ;; *) cat $library/$1/version && exit ;; esac
done
"""
GATED = "echo begun; read _; cat /usr/share/late/{} || echo absent"


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    require_fuse()
    with closing(Lab(tmp_path_factory.mktemp("pair"), ["buyer", "seller"])) as lab:
        lab.pair()
        yield lab
        assert lab.count_burned() == 0


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    home = HomeSystem(tmp_path_factory.mktemp("system"))
    home.write("/usr/bin/greet", GREET, 0o755)
    home.write("/usr/share/greet/words", "hello\n")
    home.cache = tmp_path_factory.mktemp("cache")
    return home


class User:
    def __init__(self, lab, home, top):
        self.lab, self.home, self.folder = lab, home, top / "project"
        self.folder.mkdir()
        self.variables = {
            "ECONODE_HOME": str(lab.folder / "buyer"),
            "ECONODE_CACHE": str(home.cache),
            "HOME": str(top / "ann"),
            "PATH": "/usr/local/bin:/usr/bin:/bin",
        }
        self.options = {"cwd": self.folder, "env": self.variables}

    def start(self, *command, stdin=DEVNULL):
        streams = {"stdin": stdin, "stdout": PIPE, "stderr": PIPE, "start_new_session": True}
        return subprocess.Popen(self.home.wrap(*command), text=True, **streams, **self.options)

    def run(self, *command, code=0):
        out, errors = (process := self.start(*command)).communicate(timeout=120)
        assert process.returncode == code, out + errors
        return out, errors

    def exec(self, *words, code=0):
        return self.run(ECONODE, "exec", "--yes", *words, code=code)

    def ask(self, answers, *words):
        return converse(self.home.wrap(ECONODE, "exec", *words), answers, **self.options)

    def begin_gated(self, name):
        words = "exec", "-y", "--system", "sh", "-c", GATED.format(name)
        process = self.start(ECONODE, *words, stdin=PIPE)
        assert process.stdout.readline() == "begun\n"
        return process

    def add_file(self, path):
        """Add a file with a new content to the system, and return that."""
        self.home.write(path, text := f"{random.getrandbits(100)}\n" * 4_000)
        return text

    def count_copies(self, text):
        """The files at the seller with this content. Hard links count once."""
        paths = (self.lab.folder / "seller").glob("commands/*/systems-1/**/*")
        files = (x for x in paths if x.is_file() and x.stat().st_size == len(text))
        return len({x.stat().st_ino for x in files if x.read_bytes() == text.encode()})


@pytest.fixture
def user(lab, home, tmp_path):
    return User(lab, home, tmp_path)


def test_a_file_travels_when_it_is_read_and_a_replaced_one_travels_again(user):
    read, unread = user.add_file("/usr/share/a/read"), user.add_file("/usr/share/a/unread")
    errors = user.exec("greet", code=125)[1]
    assert "has no program 'greet'" in errors
    assert errors.count("--system") == 1
    assert user.exec("--system", "sh", "-c", "greet; cat /usr/share/a/read")[0] == GREETING + read
    assert (user.count_copies(read), user.count_copies(unread)) == (1, 0)
    status = (path := user.home.locate("/usr/share/a/read")).stat()
    path.write_text(replaced := read[::-1])  # in place, with the same size and time
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))
    assert user.exec("cat", "/usr/share/a/read")[0] == replaced
    assert "--system" not in user.exec("--no-system", "cat", "/usr/share/a/read", code=1)[1]


def test_a_detached_job_starts_at_once_and_the_rest_follows(user):
    unread = user.add_file("/usr/share/b/unread")
    job, errors = user.exec("--system", "--detach", "sh", "-c", "greet >said.txt; sleep 600")
    assert re.search(r"the rest of your system follows .* --no-system", errors)
    assert errors.index("the rest of") < errors.index("this machine may be off now")
    assert user.count_copies(unread) == 1
    user.run(ECONODE, "job", "cancel", job.strip())
    job, errors = user.exec("--detach", "sh", "-c", "sleep 1; greet >said.txt")
    assert "the rest of" not in errors
    added = user.add_file("/usr/share/b/added")
    script = "cat said.txt /usr/share/b/added"
    follower, errors = user.exec("--detach", "--after", job.strip(), "sh", "-c", script)
    assert f"It lacks {len(added) / 1_000:.1f} kB, which takes less than a minute" in errors
    assert user.run(ECONODE, "job", "logs", "-f", follower.strip())[0] == GREETING + added


def test_a_detached_job_that_lacks_a_file_is_frozen_unpaid_until_its_log_is_followed(user):
    text = user.add_file("/usr/share/frozen/table")
    script = "sleep 2; cat /usr/share/frozen/table"
    process = user.start(ECONODE, "exec", "-y", "--system", "--detach", "sh", "-c", script)
    job = re.search(r"logs (\w+)", next(x for x in process.stderr if "later: " in x))[1]
    os.killpg(process.pid, signal.SIGKILL)  # the rest would follow only after a quiet second
    process.communicate()

    wait_until(lambda: "frozen at no cost" in user.run(ECONODE, "job", "logs", job)[1], "it", 60)
    assert "/usr/share/frozen/table" in user.run(ECONODE, "job", "logs", job)[1]
    assert user.run(ECONODE, "job", "logs", "-f", job)[0] == text


def test_a_cleared_cache_does_not_hold_up_a_run(user):
    text = user.add_file("/usr/share/late/cleared")
    process = user.begin_gated("cleared")
    shutil.rmtree(user.home.cache / "system")
    assert process.communicate("\n", timeout=60)[0] == text


def test_own_settings_go_after_a_yes_and_one_that_stayed_ends_the_run(user, tmp_path):
    user.home.write("/etc/own/colour.conf", "red\n")
    user.home.write("/etc/own/peer.conf", "server 192.0.2.7\n")
    user.home.write("/etc/own/login.conf", TOKEN)
    user.home.write("/etc/fstab", "/dev/sda1 /\n")
    read = "sh", "-c", "cat /etc/$0 || echo absent"
    assert user.exec("--system", *read, "own/colour.conf")[0] == "red\n"
    assert user.exec(*read, "fstab")[0] == "absent\n"
    for name in ("own/peer.conf", "own/login.conf"):
        out, errors = user.exec(*read, name, code=125)
        assert (f"has opened /etc/{name}" in errors, "192" in out, TOKEN in out) == (True, 0, 0)
    (user.folder / ".econodeignore").write_text("/etc/own/login.conf\n!/etc/own/peer.conf\n")
    assert user.exec(*read, "own/login.conf")[0] == "absent\n"
    user.exec(*read, "own/peer.conf", code=125)  # a project cannot send more
    (tmp_path / "ann").mkdir()
    (tmp_path / "ann/.econodeignore").write_text("!/etc/own/peer.conf\n!/etc/fstab\n")
    assert user.exec(*read, "own/peer.conf")[0] == "server 192.0.2.7\n"
    assert user.exec(*read, "fstab")[0] == "absent\n"


def test_an_earlier_yes_does_not_cover_own_settings(user, monkeypatch):
    user.home.write("/etc/own/late.conf", "mine\n")
    user.exec("true")
    monkeypatch.setenv("ECONODE_CACHE", str(user.home.cache))
    seller = user.lab.type("seller", "id")["peer_id"]
    record_answer(bytes(user.folder), seller, [BASE], is_agreed=True)
    assert user.exec("greet")[0] == GREETING
    assert "has opened /etc/own/late.conf" in user.exec("cat", "/etc/own/late.conf", code=125)[1]
    code, text = user.ask(["y"], "cat", "/etc/own/late.conf")
    question, _, output = text.partition("[y/N]")
    assert (code, "settings that you edit or add" in question, "mine" in output) == (0, True, True)
    assert user.ask([], "greet")[0] == 0


@pytest.fixture
def library(user, tmp_path):
    """The user's library of an imitated R, which has a newer package than the system's."""
    library = tmp_path / "ann/R/library"
    user.home.write("/usr/bin/Rscript", RSCRIPT, 0o755)
    user.home.write("/usr/lib/R/library/stats/version", "old\n")
    (library / "stats").mkdir(parents=True)
    (library / "stats/version").write_text("new\n")
    (library / "stats/login").write_text(TOKEN)
    return library


def test_own_packages_go_for_a_project_that_uses_their_tool_and_can_be_written(user, library):
    assert user.exec("--system", "ls", library, code=2)[0] == ""
    errors = user.exec("Rscript", "stats", code=125)[1]
    assert f"your own packages for R in {library} would stay here" in errors
    code, text = user.ask(["y"], "Rscript", "stats")
    question, _, output = text.partition("[y/N]")
    assert (code, f"own packages in {library} (" in question, "new" in output) == (0, True, True)
    (user.folder / "analysis.R").touch()
    script = "ls $0/stats; echo newer >$0/stats/version; : >$0/added; cat ~/R/library/stats/version"
    assert user.exec("sh", "-c", script, library)[0] == "version\nnewer\n"
    out, errors = user.exec("sh", "-c", "ls $0; Rscript stats", library)
    assert (out, os.listdir(library)) == ("stats\nnew\n", ["stats"])
    assert len(errors.splitlines()) <= 3
    (library / "stats").chmod(0o700)
    assert "stats of your own packages" in user.exec("Rscript", "stats", code=125)[1]


def test_own_packages_are_not_silently_replaced_by_the_sellers(user, library):
    command = "sh", "-c", "echo Rscript"
    errors = user.exec(*command, code=125)[1]
    assert all(text in errors for text in (f"{library} would stay", "--system", "--no-system"))
    assert f"{library} stay here" in user.exec("--no-system", *command)[1]


def test_crates_lie_in_a_writable_folder_at_homes_path(user, tmp_path):
    cargo = tmp_path / "ann/.cargo"
    index = "index.crates.io-1949cf8c6b5b557f"
    (crate := cargo / f"registry/cache/{index}/tiny-1.0.0.crate").parent.mkdir(parents=True)
    (cargo / f"registry/index/{index}").mkdir(parents=True)
    (cargo / "credentials.toml").write_text("mine")
    crate.write_text("crate\n")
    source = "registry+https://github.com/rust-lang/crates.io-index"
    lock = f'[[package]]\nname = "tiny"\nversion = "1.0.0"\nsource = "{source}"\n'
    (user.folder / "Cargo.lock").write_text(lock)
    script = "echo $CARGO_HOME; cat $0; : >$CARGO_HOME/registry/unpacked; ls $CARGO_HOME"
    out, errors = user.exec("--include", "Cargo.lock", "sh", "-c", script, crate)
    assert (out, "unpacked" in errors) == (f"{cargo}\ncrate\nregistry\n", False)


def test_sweeps_checks_and_python_run_in_the_system(user):
    user.add_file("/usr/share/c/new")  # so that the copy is not whole
    (user.folder / "inputs").write_text("1\n2\n3\n")
    seller = user.lab.type("seller", "id")["peer_id"]
    sweep = "--on", seller, "--each", "inputs", "sh", "-c", "greet # {}"
    assert user.exec(*sweep, code=1)[1].count("--system") == 1
    assert user.exec("--system", *sweep)[0] == GREETING * 3
    out, errors = user.exec("--check", "cat", "/usr/share/greet/words")
    assert (out, "checked: " in errors) == ("hello\n", True)
    program = """if True:
        from econode import commands
        from econode.workspace import Workspace
        print(commands.run(["greet"], yes=True, system=True, capture_output=True, text=True).stdout)
        with Workspace() as workspace:
            print(workspace.run(["cat", "/usr/share/c/new"], capture_output=True).returncode)
    """
    assert user.run(sys.executable, "-c", program)[0] == f"{GREETING}\n0\n"


def test_an_environment_uses_the_python_of_home(user):
    venv.create(user.folder / ".venv", symlinks=True)
    user.variables["VIRTUAL_ENV"] = str(user.folder / ".venv")
    source = (
        "import os, sys; print(os.path.realpath(sys.executable), sys.prefix); os.system('greet')"
    )
    words = "python", "-uc", source
    at_home = user.run(str(user.folder / ".venv/bin/python"), *words[1:])[0]
    assert user.exec("--system", *words)[0] == at_home


def test_the_first_question_offers_the_system_and_a_new_installation_asks_again(user, tmp_path):
    user.home.add_setting("/etc/edited.conf", "as shipped\n")
    user.home.write("/etc/edited.conf", "mine\n")
    code, text = user.ask(["y"], "greet")
    assert (code, "hello" in text) == (0, True)
    for words in (
        "with your system",
        "/etc/edited.conf",
        "can fetch and keep",
        "less than a minute",
    ):
        assert words in text.partition("[y/N]")[0]
    assert user.ask([], "greet")[0] == 0
    for name in ("node", "other"):
        (folder := tmp_path / f"ann/.nvm/versions/{name}/v20/lib").mkdir(parents=True)
        (program := folder.with_name("bin") / name).parent.mkdir()
        program.write_text(f"#!/bin/sh\ncat {folder}/text\n")
        program.chmod(0o755)
        (folder / "text").write_text(f"I am {name}")
    user.variables["PATH"] += f":{tmp_path}/ann/.nvm/versions/node/v20/bin"
    out, errors = user.exec("sh", "-c", "greet; command -v node", code=127)
    assert (out, "new since your last yes, and not sent" in errors) == (GREETING, True)
    code, text = user.ask(["y"], "sh", "-c", "node; ls $0/*", tmp_path / "ann/.nvm/versions")
    assert "/node/v20 (" in text.partition("[y/N]")[0]
    assert (code, "I am node" in text, "other" in text) == (0, True, False)
    user.variables["PATH"] += f":{tmp_path}/ann/.nvm/versions/other/v20/bin"
    assert user.ask(["n"], "node")[0] == user.ask([], "node")[0] == 0
    assert user.exec("sh", "-c", "command -v other || echo stayed")[0] == "stayed\n"


def test_a_program_that_stays_is_not_silently_replaced(user, tmp_path):
    (folder := tmp_path / "ann/bin").mkdir(parents=True)
    (folder / "greet").write_text("#!/bin/sh\necho mine\n")
    (folder / "greet").chmod(0o700)
    user.variables["PATH"] = f"{folder}:{user.variables['PATH']}"
    assert "not every user may read" in user.exec("--system", "greet", code=125)[1]
    assert "finds the system's greet instead" in user.exec("sh", "-c", "greet")[1]
    (folder / "greet").chmod(0o755)
    user.variables["LANG"] = "de_DE.UTF-8"
    script = "$HOME/bin/greet; echo $LANG; ls $HOME/bin/greet; false"
    out, errors = user.exec("--system", "sh", "-c", script, code=1)
    assert (out.splitlines()[:2], "did not go" in errors) == (["mine", "de_DE.UTF-8"], False)
    user.variables["PATH"] = f"{folder.rename(folder.with_name('shims'))}:/usr/bin"
    assert "shims stays here, so the command finds" in user.exec("sh", "-c", "greet")[1]


def test_a_no_is_remembered_until_the_owner_types_the_option(user):
    code, text = user.ask(["o"], "greet")
    assert (code, "has no program 'greet'" in text, "--system" in text) == (125, True, False)
    code, text = user.ask(["y"], "false")  # nothing has gone so far
    assert (code, "--system" in text) == (1, False)
    assert user.exec("--system", "greet")[0] == user.exec("greet")[0] == GREETING
    user.exec("--forget")
    user.exec("greet", code=125)


def test_a_whole_copy_is_offered_only_for_a_reason(user):
    (user.folder / "inputs").write_text("1\n")
    sweep = "--detach", "--each", "inputs", "true", "{}"
    assert "Send it? " in user.ask(["y"], *sweep)[1]
    job = user.exec("--detach", "false")[0].strip()
    assert user.run(ECONODE, "job", "logs", "-f", job, code=1)[1].count("--system") == 1
    assert "the whole copy goes first" in user.ask(["n"], *sweep)[1]


def test_a_script_of_the_standard_library_is_not_asked_about(user):
    (user.folder / "sum.py").write_text("import math; print(math.factorial(4))")
    venv.create(user.folder / ".venv", symlinks=True)
    user.variables["VIRTUAL_ENV"] = str(user.folder / ".venv")
    code, text = user.ask(["y"], "python", "sum.py")
    assert (code, "system" in text.replace(str(user.folder), "")) == (0, False)


def test_a_program_that_only_the_seller_has_runs_in_its_system(user):
    user.exec("--system", "true")
    out, errors = user.exec("basename", "/a/b")
    assert (out, "so the command runs in the system of" in errors) == ("b\n", True)


def test_a_token_can_only_use_the_owners_yes(user):
    with user.lab.connect("buyer") as node:
        body = {"name": "agent", "may": "trade", "limit": 10_000}
        secret = node.ask("POST", "/v1/tokens", body=body)["secret"]
    user.variables["ECONODE_TOKEN"] = secret
    assert "a token cannot send" in user.exec("--system", "greet", code=125)[1]
    assert user.ask([], "greet")[0] == 125
    del user.variables["ECONODE_TOKEN"]
    user.exec("--system", "true")
    user.variables["ECONODE_TOKEN"] = secret
    assert user.exec("greet")[0] == GREETING


@pytest.mark.parametrize("change", ["content", "link", "mode"])
def test_a_file_that_is_no_longer_as_listed_fails_the_run_and_stays(user, tmp_path, change):
    """The script would take the file for absent, and exit with 0."""
    listed = user.add_file(f"/usr/share/late/{change}")
    process = user.begin_gated(change)
    path = user.home.locate(f"/usr/share/late/{change}")
    secret = listed if change == "mode" else TOKEN.ljust(len(listed))
    if change == "link":
        (tmp_path / "secret").write_text(secret)
        path.unlink()
        path.symlink_to(tmp_path / "secret")
    else:
        path.write_text(secret)
        path.chmod(0o600 if change == "mode" else 0o644)
    out, errors = process.communicate("\n", 120)
    assert (process.returncode, out) == (125, "")
    assert f"/usr/share/late/{change} cannot be read: it has changed" in errors
    assert user.count_copies(secret) == 0


def test_a_run_waits_for_a_sleeping_buyer_and_says_so(user):
    text = user.add_file("/usr/share/late/sleep")
    script = "echo begun; until [ -e gate ]; do sleep .1; done; cat /usr/share/late/sleep"
    process = user.start(ECONODE, "exec", "-y", "--system", "sh", "-c", script)
    assert process.stdout.readline() == "begun\n"
    os.killpg(process.pid, signal.SIGSTOP)
    for checkout in (user.lab.folder / "seller").glob("commands/*/checkouts/*"):
        (checkout / "gate").touch()
    with user.lab.connect("buyer") as node:
        job = node.jobs.list(limit=1)["jobs"][0]["id"]
        phase = "it waits for a file from your machine"
        wait_until(lambda: phase in json.dumps(node.ask("GET", f"/v1/jobs/{job}/log")), phase, 60)
    os.killpg(process.pid, signal.SIGCONT)
    assert process.communicate(timeout=120)[0] == text
    assert process.returncode == 0


def test_secrets_stay_and_the_dry_run_names_them(user):
    user.home.write("/usr/local/bin/deploy", f"#!/bin/sh\necho {TOKEN}\n", 0o755)
    user.home.write("/usr/local/bin/plain", "#!/bin/sh\necho plain\n", 0o755)
    user.home.write("/etc/environment", f"KEY={TOKEN}\n")
    out = user.run(ECONODE, "exec", "--dry-run", "--system", "plain")[0]
    assert "goes   /usr/local of your system" in out
    assert "stays  /usr/local/bin/deploy: it may hold a secret" in out
    out, errors = user.exec("--system", "sh", "-c", "plain; cat /etc/environment; deploy", code=127)
    assert out == "plain\n"
    assert "stayed here, as supposed secrets: /usr/local/bin/deploy" in errors


class _LabWithoutFuse(Lab):
    def _make_command(self, name, *words):
        command = super()._make_command(name, *words)
        hiding = [shutil.which("unshare"), "--mount", "sh", "-c", HIDE_FUSE]
        return [*hiding, "sh", *command] if words[0] == "join" else command


def test_without_fuse_a_run_waits_for_the_whole_copy_and_says_why(home, tmp_path):
    if os.geteuid() != 0 or not find_bubblewrap():
        pytest.skip("only root can take a device from a seller")
    (tmp_path / "pair").mkdir()
    with closing(_LabWithoutFuse(tmp_path / "pair", ["buyer", "seller"])) as lab:
        lab.pair()
        user = User(lab, home, tmp_path)
        code, text = user.ask(["y"], "greet")  # the seller is known to lack it
        assert (code, "hello" in text) == (0, True)
        assert "needs all of your system before the start, as its " in text
        lacking = re.search(r"It lacks ([\d.]+) ([kM])B", text)  # not its own sh and libc
        whole = sum(x.stat().st_size for x in home.top.rglob("*") if x.is_file())
        assert float(lacking[1]) * {"k": 1e3, "M": 1e6}[lacking[2]] < whole - 2e6
        out, errors = user.exec("greet")
        assert (out, "It lacks" in errors) == (GREETING, False)
