"""A run's git answers as at home, or fails. The real git at home is the oracle."""

import os
import re
import shlex
import shutil
import subprocess
import venv
from contextlib import contextmanager
from itertools import product
from pathlib import Path

import pytest

from econode.exec.folders.baseline import GitView
from econode.exec.pack.includes import list_mounts
from econode.machine.package_index import find_uv
from tests.exec.trips import Trip, shell
from tests.system import namespaces

GIT = "git -c user.name=ann -c user.email=ann@example.invalid -c protocol.file.allow=always"
START = f"""git init -q -b trunk .; mkdir src; echo 1 >src/a.py; echo 2 >'b c.txt'
echo out >.gitignore
git add -A; {GIT} commit -qm 'first words'; echo 3 >>src/a.py; {GIT} commit -qam 'second words'
"""
STATES = {
    "clean": "git remote add origin git@example.invalid:ann/study.git",
    "at a tag": f"{GIT} tag -am release v1.2",
    "after tags": f"{GIT} tag -am x v1 HEAD~; git tag v2-rc-1; {GIT} commit --allow-empty -qm x",
    "edited": "git tag v1; echo 4 >>'b c.txt'; echo 5 >é.txt",
    "staged": "echo 4 >new.py; git add new.py",
    "untracked": "mkdir more; touch more/x out",
    "detached": "git checkout -q HEAD~",
    "nightly": f"{GIT} tag -am x v1.2.0 HEAD~; git tag nightly; git tag trunk HEAD~",
    "odd names": f"""mkdir src/é docs; touch src/é/'a"b' "src/$(printf 'a\\tb')" docs/x src/-n
        ln -s a.py src/link; printf 'docs export-ignore\\n*.txt export-ignore' >.gitattributes
        git add -A; {GIT} commit -qm x; echo 1 >src/é/'a"b'""",
    "settings": """git config core.quotePath false; echo 1 >src/é; git add -A
        git config url.https://example.invalid/.insteadOf lab:; git remote add origin lab:study""",
    "both sides": "echo 4 >>src/a.py; echo 1 >src/0.py; git add -A; echo 5 >>src/0.py",
}
QUESTIONS = (
    """rev-parse HEAD; rev-parse --short HEAD; rev-parse --short=12 --verify HEAD
rev-parse --abbrev-ref HEAD; rev-parse --symbolic-full-name HEAD; rev-parse --show-prefix
rev-parse --is-inside-work-tree --git-dir --is-shallow-repository
branch --show-current; symbolic-ref -q --short HEAD; rev-list --count HEAD
describe; describe --tags; describe --always --dirty; describe --tags --abbrev=0
describe --dirty=+ --tags --long --abbrev=40 --match '*[0-9]*'; describe --tags --exact-match HEAD
-c log.showsignature=false log -1 --format=%H:%ct; log -n 1 HEAD '--pretty=format:%h %cI%n%as.'
show -s --format=%ci HEAD; status --porcelain; diff --quiet; diff --name-only
diff --cached --quiet; diff-index --quiet HEAD --; check-ignore -- .
rev-parse HEAD --abbrev-ref HEAD; config --local remote.origin.url
config --get remote.origin.url; remote get-url origin; symbolic-ref HEAD; symbolic-ref --short HEAD
rev-parse --abbrev-ref --symbolic-full-name HEAD; rev-parse --symbolic-full-name --abbrev-ref HEAD
rev-parse --abbrev-ref --short HEAD; rev-parse --verify HEAD --show-prefix; rev-parse --short=1 @
rev-parse --show-toplevel --show-cdup --git-common-dir --absolute-git-dir --is-bare-repository
rev-parse -q --verify 'HEAD^{commit}'; rev-parse HEAD^0 --is-inside-git-dir; rev-list HEAD --count
describe --tags --long --match '*[0-9]*'; describe --match 'v*' --always; describe --always --broken
describe --tags --match=none --match 'v1*'; describe --tags --exclude nightly --abbrev=2
describe --tags --match none; log -1 --format=format:%H --format=%at%ai%aI%cs --; diff-files --quiet
diff HEAD --name-only; diff --staged --name-only; diff-index --cached --name-only HEAD
status --porcelain -uno -unormal; submodule update --init; cat-file --batch-check </dev/null
ls-files; ls-files -z; ls-files --full-name -c; ls-files '*.py' ./src/; ls-files -- . none
ls-files --recurse-submodules; ls-files -s .gitignore; ls-files --error-unmatch '*.py'
""".strip()
    .replace("\n", "; ")
    .split("; ")
)
TOP_QUESTIONS = (
    *("-C src rev-parse --show-prefix", "--git-dir .git rev-parse @ --git-dir", "status -s -uno"),
    "ls-files -z --recurse-submodules -- . ':(exclude,attr:export-ignore)'",
    "version >/dev/null; printf 'src/\\0' | git check-attr -z --stdin export-ignore",
)
DOUBTFUL = """rev-parse --verify; rev-parse --short HEAD HEAD; rev-parse HEAD --short
describe --always --dirty HEAD; describe --always --long --abbrev=0; describe --always --match
describe --tags --match '[^n]*'; describe --tags --first-parent; log -1 --format=%H -- HEAD
diff --name-only -- HEAD; diff --raw; diff-index --quiet; diff-files --cached --quiet; diff
diff --exit-code --name-only; status --porcelain -s; -c diff.relative=true diff --name-only
-c core.quotepath=false ls-files; -c core.abbrev=9 rev-parse --short HEAD; ls-files ..; ls-files -s
ls-files -o; ls-files :/; ls-files a.py/; ls-files --error-unmatch none; ls-files -- -n
--git-dir ../.git status --porcelain; --git-dir ../.git rev-parse --show-toplevel
-C ../.git rev-parse --is-inside-git-dir; check-ignore ''; check-ignore out"""
"""Questions that may fail in a run. If one does not, its answer must be home's."""
UNKNOWN = "log", "log -1 --format=%an", "ls-files -o", "tag", "rev-parse HEAD~", "show @:src/a.py"
FAILURES = ("", 128), ("", 127)
TOOLS = "sh", "cat", "wc", "tr", "find", "sha1sum"


def run_git(folder, question, path):
    done = subprocess.run(
        ["/bin/sh", "-c", f"git {question}"], cwd=folder, env={"PATH": path}, capture_output=True
    )
    return done.stdout.decode(), done.returncode


def ask(folder, question, path):
    output, code = run_git(folder, question, path)
    return output, bool(code)


def make_path(trip, folder, has_git):
    system = os.environ["PATH"]
    if not has_git:
        system = trip.home.with_name("programs")
        if not system.exists():
            system.mkdir()
            for name in TOOLS:
                (system / name).symlink_to(shutil.which(name))
    return f"{folder / trip.job.shipment.git.programs.decode()}:{system}"


def ask_there(trip, question, within="", has_git=True):
    return ask(trip.there / within, question, make_path(trip, trip.there, has_git))


@contextmanager
def move_in(trip):
    """Put what a container shows at the repository's own path. Yields a PATH without git."""
    shipment = trip.job.shipment
    root = Path(shipment.project.folder)
    aside = trip.home.rename(trip.home.with_name("aside"))
    shutil.copytree(trip.there, root, symlinks=True)
    for _, target in list_mounts(shipment):
        os.mkdir(target)
        for path, entry in shipment.scan.included.items():
            if os.path.dirname(path) == target:
                os.symlink(entry.content, path)
    yield make_path(trip, root, has_git=False)
    shutil.rmtree(trip.home)
    aside.rename(trip.home)


def make_trip(tmp_path, script="", **options):
    trip = Trip(tmp_path, START + script)
    trip.send(**options)
    # A container has the project at the path of home, and this copy lies elsewhere.
    root = trip.job.shipment.project.folder
    for answers in trip.there.glob("**/.git/econode/answers"):
        answers.write_text(answers.read_text().replace(root, str(trip.there)))
    return trip


def read_all(folder):
    return b"".join(bytes(x) + x.read_bytes() for x in folder.rglob("*") if x.is_file())


def ask_all(trip, questions, path):
    return {(within, x): run_git(trip.home / within, x, path) for within, x in questions}


@pytest.mark.parametrize("state", STATES)
def test_each_answer_is_that_of_home_in_the_top_and_a_subfolder(tmp_path, state):
    trip = Trip(tmp_path, START + STATES[state])
    trip.send()
    known = [*product(("", "src"), QUESTIONS), *product([""], TOP_QUESTIONS)]
    doubtful = list(product(("", "src"), re.split("; |\n", DOUBTFUL)))
    at_home = ask_all(trip, known + doubtful, os.environ["PATH"])
    with move_in(trip) as path:
        assert ask_all(trip, known, path) == {x: at_home[x] for x in known}
        assert not list(trip.home.glob(".git/econode/unanswered/*"))
        answered = {x: y for x, y in ask_all(trip, doubtful, path).items() if y not in FAILURES}
    assert answered == {x: at_home[x] for x in answered}


@pytest.mark.parametrize("state", ["clean", "nightly", "odd names", "both sides"])
def test_a_project_in_a_subfolder_has_the_answers_of_home_there_and_at_the_top(tmp_path, state):
    trip = Trip(tmp_path, START + STATES[state])
    trip.send(within="src")
    whole = [x for x in QUESTIONS if not x.startswith("ls-files")]
    questions = [*product(["src"], QUESTIONS), *product([""], whole)]
    at_home = ask_all(trip, questions, os.environ["PATH"])
    listed = shell(trip.home, "git ls-files src")
    with move_in(trip) as path:
        assert ask_all(trip, questions, path) == at_home
        assert run_git(trip.home, "--git-dir .git ls-files", path) == (listed, 0)
        asked = "version >/dev/null; printf src/ | git check-attr -z --stdin export-ignore"
        assert run_git(trip.home, asked, path) == ("src/\0export-ignore\0unspecified\0", 0)
        assert (trip.home / ".git/HEAD").read_text() == "ref: refs/heads/trunk\n"
    assert b"b c.txt" not in read_all(trip.there)


def test_a_release_is_found_behind_many_tags_and_a_new_tag_counts(tmp_path):
    later = (
        f"for n in a b c d e f g h i j k l; do {GIT} commit --allow-empty -qm x; git tag $n; done"
    )
    trip = make_trip(tmp_path, f"git tag v1.0; {later}")
    question = "describe --tags --match 'v*'"
    assert ask_there(trip, question) == ask(trip.home, question, os.environ["PATH"])
    assert ask_there(trip, "describe --tags --match a") == ("", True)
    shell(trip.home, "git tag v2.0")
    trip.send()
    assert ask_there(trip, question) == ("v2.0\n", False)


def test_a_rename_and_the_runs_changes_show_as_at_home(tmp_path):
    script = (
        "git mv 'b c.txt' z.txt; echo 4 >>src/a.py; git add -A; touch -d 2020-01-01 .git* *.txt"
    )
    trip = make_trip(tmp_path, script)
    for folder in (trip.home, trip.there):
        shell(folder, "echo more >>.gitignore; rm src/a.py")
    for question in ("status --porcelain", "diff --name-only", "diff --cached --name-only"):
        at_home, _ = ask(trip.home, question, os.environ["PATH"])
        assert ask_there(trip, question) == (at_home.replace('"b c.txt"', "(withheld)"), False)


def test_setuptools_scm_learns_what_an_archive_would_lack(tmp_path):
    trip = make_trip(tmp_path, STATES["odd names"])
    edited = shell(trip.home, """git rev-parse ':src/é/a"b'""").strip()
    for question in (
        "ls-files -z -s -- . ':(exclude,attr:export-ignore)'",
        "version >/dev/null; printf 'docs/\\0src/é/' | git check-attr -z --stdin export-ignore",
    ):
        at_home, _ = ask(trip.home, question, os.environ["PATH"])
        output, has_failed = ask_there(trip, question)
        assert not has_failed
        assert output.replace("0" * 40, edited) == at_home
    question = 'archive --prefix "$PWD/" HEAD | tar -tPf - | sed "s|^$PWD||" | sort'
    assert ask_there(trip, question) == ask(trip.home, question, os.environ["PATH"])


@pytest.mark.parametrize("has_git", [False, True])
def test_other_questions_fail_and_are_named(tmp_path, has_git):
    trip = make_trip(tmp_path, "git tag nightly")
    for question in (*UNKNOWN, "describe --first-parent", "config user.name"):
        assert ask_there(trip, question, has_git=has_git) == ("", True), question
    assert ask_there(trip, "rev-list HEAD | wc -l", has_git=has_git) == ("2\n", False)
    assert ask_there(trip, "version", has_git=has_git)[0].startswith("git version")
    assert not trip.fetch().refused
    assert "git log, git ls-files, git rev-list, git rev-parse" in (text := trip.screen.read())
    assert "!.git" in text
    assert ask(trip.there, "ls-files", os.environ["PATH"]) == ("", True)


def test_other_repositories_get_the_real_git(tmp_path):
    trip = make_trip(tmp_path)
    script = f"init -q -b new out && cd out && {GIT} commit --allow-empty -qm x && git branch"
    assert ask_there(trip, script) == ("* new\n", False)
    assert ask_there(trip, "-C out log --format=%s") == ("x\n", False)
    assert ask_there(trip, "-C / version", has_git=False)[0].startswith("git version")
    assert not list(trip.there.glob(".git/econode/unanswered/*"))


@pytest.mark.parametrize(
    ("change", "view", "status"),
    [
        ("echo 2 >'b c.txt'", GitView.WHOLE, ""),
        ("echo 9 >src/a.py", GitView.WHOLE, " M src/a.py\n"),
        ("touch src/a.py; chmod +x src/a.py", GitView.WHOLE, " M src/a.py\n"),
        ("rm src/a.py", GitView.WHOLE, " D src/a.py\n"),
        ("rm src/a.py", GitView.INPUTS, ""),
    ],
)
def test_the_runs_own_changes_count(tmp_path, change, view, status):
    trip = Trip(tmp_path, START + "touch -d 2020-01-01 src/a.py 'b c.txt' .gitignore")
    trip.git_view = view
    trip.send()
    shell(trip.there, change)
    assert ask_there(trip, "status --porcelain") == (status, False)
    assert ask_there(trip, "diff --exit-code --quiet")[1] == bool(status)


def test_no_history_credential_or_hash_of_a_withheld_file_goes(tmp_path):
    script = f"""echo PIN=1234 >.env; echo old >notes.txt; git add -A; {GIT} commit -qm third
    git update-index --skip-worktree src/a.py; echo cleaned >src/a.py
    echo new >notes.txt; echo x >diary.txt; echo diary.txt >.econodeignore
    git remote add origin https://ann:hunter2@example.invalid/study.git
    git remote add other 'https://example.invalid/x?token=hunter2'
    git config http.extraheader 'Authorization: hunter2'"""
    trip = make_trip(tmp_path, script)
    names = "HEAD~ HEAD^{tree} HEAD:.env HEAD:notes.txt HEAD:src/a.py"
    hashes = shell(trip.home, f"git rev-parse {names}").split()
    sent = read_all(trip.there / ".git")
    for private in (*hashes, "hunter2", "ann@", "words", "diary", ".env"):
        assert private.encode() not in sent
    assert ask_there(trip, "remote get-url origin")[0] == "https://example.invalid/study.git\n"
    assert ask_there(trip, "ls-files")[0] == ".gitignore\nb c.txt\nnotes.txt\nsrc/a.py\n"
    assert "?? (withheld)" in ask_there(trip, "status --porcelain")[0]


def test_a_subfolder_and_a_submodule_name_their_own_commits(tmp_path):
    script = f"""git clone -q . ../lib; {GIT} submodule -q add ../lib src/lib; {GIT} commit -qm lib
    echo 7 >>src/lib/src/a.py"""
    trip = make_trip(tmp_path, script, within="src")
    for within in ("", "lib", "lib/src"):
        for question in (
            "rev-parse HEAD",
            "describe --always --dirty",
            "status --porcelain",
            "ls-files --recurse-submodules",
        ):
            at_home = ask(trip.home / "src" / within, question, os.environ["PATH"])
            assert ask_there(trip, question, within) == at_home


def test_a_linked_repository_names_its_own_commit(tmp_path):
    trip = make_trip(
        tmp_path,
        "git clone -q . ../lib; git -C ../lib checkout -q @~; ln -s ../lib .",
        include="lib",
    )
    question = "-C lib rev-parse HEAD"
    assert ask_there(trip, question) == ask(trip.home, question, os.environ["PATH"])


def test_a_subfolder_can_keep_its_commit_at_home(tmp_path):
    trip = make_trip(tmp_path, "echo .git >src/.econodeignore", within="src")
    assert not trip.job.shipment.git.entries


def test_a_strangers_configuration_runs_nothing_at_home(tmp_path):
    mark = shlex.quote(f"touch {tmp_path}/ran")
    script = f"""git clone -q . ../lib; {GIT} submodule -q add ../lib lib; {GIT} commit -qm lib
    for folder in . lib; do (cd $folder; echo '* filter=x' >.gitattributes
        for key in filter.x.clean core.fsmonitor; do git config $key {mark}; done
        git config filter.x.required true; touch -d 2020-01-01 src/a.py)
    done"""
    trip = make_trip(tmp_path, script)
    assert trip.job.shipment.git.programs
    assert not (tmp_path / "ran").exists()
    shell(trip.home / "lib", "git status || true")
    assert (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("script", "cause"),
    [
        ("echo .git >.econodeignore", "names .git"),
        ("git update-ref refs/tags/HEAD trunk", "ambiguous"),
        ("echo damaged >.git/index", "git fails here"),
        ("mkdir .dvc; touch .dvc/config; git add -A", "DVC"),
    ],
)
def test_each_run_says_if_no_commit_is_recorded(tmp_path, script, cause):
    trip = Trip(tmp_path, START + script)
    for _ in range(2):
        trip.send()
        (line,) = (x for x in trip.screen.read().splitlines() if "cannot record your commit" in x)
        assert cause in line
        assert not trip.job.shipment.git.programs


def test_a_repository_that_goes_whole_needs_no_stand_in(tmp_path):
    trip = make_trip(tmp_path, "echo '!.git' >.econodeignore")
    assert not trip.job.shipment.git.entries
    assert "commit" not in trip.screen.read()


TRACKERS = "mlflow-skinny==3.19.0 sacred==0.8.7 setuptools_scm==10.3.4 setuptools<80 gitpython<3.2"
RECORD = """
import importlib.util, pkgutil
pkgutil.find_loader = importlib.util.find_spec  # Sacred needs it, and Python 3.14 has none
import os, sacred, setuptools_scm
from mlflow.tracking.context.git_context import GitRunContext
print(setuptools_scm.get_version(), GitRunContext().tags())
print(sacred.Experiment("x").get_experiment_info()["repositories"])
"""


@pytest.mark.full
@pytest.mark.timeout(600)  # it downloads the trackers
def test_real_trackers_record_what_they_do_at_home(tmp_path):
    namespaces.require()
    venv.create(folder := tmp_path / "trackers", symlinks=True)
    subprocess.run([find_uv(), "pip", "install", "-qp", folder, *TRACKERS.split()], check=True)
    python = f"MLFLOW_DISABLE_TELEMETRY=true {shutil.which('unshare')} --net {folder}/bin/python"
    for state in ("clean", "at a tag", "edited"):
        script = f"{STATES[state]}; git remote add origin https://example.invalid/a || true"
        trip = make_trip(tmp_path, f"{script}; echo {shlex.quote(RECORD)} >src/record.py")
        question = f"version >/dev/null && {python} src/record.py"
        at_home = ask(trip.home, question, os.environ["PATH"])
        assert shell(trip.home, "git rev-parse HEAD").strip() in at_home[0].splitlines()[0]
        assert ask_there(trip, question, has_git=False) == at_home
