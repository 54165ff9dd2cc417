"""`econode bench jobs`: each job, a machine without ffmpeg, and the commands that it types."""

import pytest

from devnet.bench.jobs import command, media
from devnet.bench.jobs.lab import Lab
from node.problem import Problem
from tests.system.network import econode
from tests.variations import keep_in_ci

JOB_S_MAX = 1_200
IN_CI = "pair", "chat", "overnight", "study", "lab", "paper", "club", "market"


@pytest.mark.timeout(JOB_S_MAX + 60)
@pytest.mark.parametrize("name", keep_in_ci(command.NAMES, IN_CI))
def test_a_job_keeps_its_promises(name, tmp_path):
    if name == "media" and not media.has_ffmpeg():
        pytest.skip("there is no ffmpeg")
    done = econode("bench", "jobs", name, "--directory", tmp_path, "--json", s_max=JOB_S_MAX)
    assert done.code == 0, done.out + done.err
    assert name in {part["job"] for part in done.document["parts"]}


def test_without_ffmpeg_media_is_skipped_unless_it_is_asked_for(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(command, "NAMES", ("media",))
    command.jobs()
    assert "SKIPPED: media: it needs ffmpeg" in capsys.readouterr().out
    with pytest.raises(Problem, match="needs ffmpeg"):
        command.jobs("media")


@pytest.mark.parametrize("environment", [{}, {"PYTHONHASHSEED": "1"}], ids=["forked", "cold"])
def test_a_command_runs_in_the_folder_and_its_failure_is_reported(tmp_path, environment):
    lab = Lab(tmp_path, ["ann", "bob"], environment)
    lab.type("ann", "init", "--listen", "/ip4/127.0.0.1/tcp/4710")
    lab.type("ann", "genesis", "new", "labs")
    with pytest.raises(Problem, match=r"failed: .*absent\.json"):
        lab.type("bob", "init", "--genesis", "absent.json")
    assert lab.type("bob", "init", "--genesis", "ann/genesis.json")["peer_id"]


@pytest.mark.parametrize(("user", "cause"), [(1000, "expected root"), (0, "`ip` did not run")])
def test_the_full_club_says_why_it_has_no_namespaces(tmp_path, monkeypatch, user, cause):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("os.geteuid", lambda: user)
    with pytest.raises(Problem, match=f"cannot make network namespaces.*{cause}"):
        command.jobs("club", full=True, directory=tmp_path)
