"""The corner cases of `--resume` and of inherited inputs, without nodes."""

from contextlib import closing
from dataclasses import replace

import pytest
from msgspec import structs

from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.inputs.inherited import add_base, describe_source, list_commands
from econode.exec.inputs.placeholders import fill_placeholders
from econode.exec.sweeps.resume_log import ResumeLog, make_items, name_topic
from econode.exec.sweeps.resumption import find_skips
from econode.problem import Problem
from tests.exec.desk import Desk
from tests.exec.pipeline_oracle import Order, script
from tests.exec.trips import shell

PROJECT = """
mkdir raw; touch .project-root; echo 1 | tee raw/a.txt raw/b.txt
ln -s raw data; ln -s raw/a.txt in.txt
printf 'x\\ny\\n' >raw/list; ln -s raw/list list; echo KEY=hush >.env
"""


@pytest.fixture
def desk(tmp_path, monkeypatch):
    desk = Desk(tmp_path, monkeypatch)
    shell(desk.folder, PROJECT)
    return desk


def run(desk, order, *after):
    job, text = desk.submit(order, after, None)
    desk.advance()
    assert desk.read_state(job) == "done"
    desk.fetch(job)
    return text


def test_an_input_runs_again_if_its_links_target_was_corrected(desk):
    order = Order(("cp", "{}", "out.csv"), "in.tx?", resumes=True)
    run(desk, order)
    (desk.folder / "raw/a.txt").write_text("2")
    assert "have changed: raw/a.txt" in run(desk, order)
    assert (desk.folder / "out.csv").read_text() == "2"


@pytest.mark.parametrize("edit", ["echo 'echo new >$1.csv' >fit.sh", "echo 1 >helper.py"])
@pytest.mark.parametrize(("answer", "runs"), [("r", 2), ("keep", 0)])
def test_after_an_edit_the_user_decides_on_the_finished_inputs(desk, edit, answer, runs):
    order = Order(("sh", "fit.sh", "{}"), "list", resumes=True, after_edit=None)
    shell(desk.folder, "echo 'echo old >$1.csv' >fit.sh")
    run(desk, order)
    shell(desk.folder, edit)
    for desk.display.answer in (None, ""):
        with pytest.raises(Problem, match="2 inputs had finished before") as refused:
            run(desk, order)
        assert "--after-edit redo" in refused.value.remedy
    desk.display.answer = answer
    run(desk, order)
    assert len(desk.jobs[desk.job].results) == runs
    desk.display.answer = None
    assert "all inputs have succeeded before" in run(desk, order), "the answer is kept"
    run(desk, replace(order, after_edit="redo"))
    assert len(desk.jobs[desk.job].results) == 2 - runs


def test_inputs_run_again_once_a_declined_variable_is_sent(desk):
    def is_skipped(declined):
        fill = lambda item: fill_placeholders(order.argv, item.text, item.number, {})  # noqa: E731
        items = make_items([("x", {})])
        return bool(find_skips(log, options, items, fill, desk.trip.open_project, declined).items)

    order = Order(("touch", "{}.csv"), "list")
    run(desk, order)
    options = Options(argv=order.argv)
    with closing(ResumeLog(bytes(desk.folder), name_topic(options, ""))) as log:
        start = log.read_start(desk.job)
        log.note_start(desk.job, structs.replace(start, unsent_variables=frozenset({"SCALE"})))
        assert [is_skipped({"SCALE"}), is_skipped(set())] == [True, False]


def test_a_new_log_asks_nothing(desk):
    order = Order(("touch", "{}.csv"), "list", resumes=True, after_edit=None)
    run(desk, order)
    shell(desk.folder, "echo 1 >sweep.log")
    assert "ran without these new files: sweep.log" in run(desk, order)


def test_a_file_that_the_job_before_has_made_counts_as_data(desk):
    order = Order(("sh", "-c", "cat model.csv {} >{/.}.csv"), "raw/*.txt")
    run(desk, order, desk.submit(script("echo old >model.csv"), (), None)[0])
    (desk.folder / "model.csv").write_text("new\n")
    run(desk, replace(order, resumes=True))
    assert (desk.folder / "b.csv").read_text() == "new\n1\n"


@pytest.mark.parametrize(
    ("each", "expected"),
    [("list", "x y"), ("data/list", "x y"), ("data/*.txt", "data/a.txt data/b.txt data/c.txt")],
)
def test_a_followers_inputs_lie_behind_links(desk, each, expected):
    first, _ = desk.submit(script("echo 3 >raw/c.txt"), (), None)
    run(desk, Order(("true",), each), first)
    assert b" ".join(x.text for x in desk.jobs[desk.job].inherited).decode() == expected


def test_a_wildcard_over_a_link_is_refused_after_another_job(desk):
    first, _ = desk.submit(script("true"), (), None)
    with pytest.raises(Problem, match="cannot pass the link data"):
        desk.submit(Order(("true",), "*/a.txt"), [first], None)


def test_an_agents_follower_reads_no_file_that_stays_at_home(desk):
    def list_inputs(interface):
        options = Options(argv=["echo"], each=".env", interface=interface)
        source = add_base(describe_source(options, shipment.scope, ()), shipment)
        return [each.text for each in list_commands(source, {}, desk.read)]

    desk.trip.send()
    shipment = desk.trip.job.shipment
    assert list_inputs(Interface.CLI) == [b"KEY=hush"]
    with pytest.raises(Problem, match="left no file"):
        list_inputs(Interface.MCP)


def test_resuming_the_head_of_a_chain_leaves_its_order(desk):
    order = Order(("sh", "-c", "test -e fixed && echo 1 >{}.csv"), "list")
    jobs = [desk.submit(order, (), None)[0]]
    for line in ("echo 2 >>x.csv", "cp x.csv last.csv"):
        jobs.append(desk.submit(script(line), jobs[-1:], None)[0])
    desk.advance()
    (desk.folder / "fixed").touch()
    run(desk, replace(order, resumes=True))
    desk.fetch(jobs[-1])
    assert (desk.folder / "last.csv").read_text() == "1\n2\n"


def test_a_row_that_gets_its_former_value_back_runs_again(desk):
    order = Order(("sh", "-c", "echo {} >out.csv"), "rows.txt", resumes=True)
    for value in ("1\n", "2\n", "1\n"):
        (desk.folder / "rows.txt").write_text(value)
        run(desk, order)
        assert (desk.folder / "out.csv").read_text() == value


@pytest.mark.parametrize(
    "edit", ["echo name >all.csv", "sort -r -o all.csv all.csv", "sed -i /b/d all.csv", "true"]
)
def test_a_shared_table_ends_with_each_row_once(desk, edit):
    order = Order(("sh", "-c", "echo {} >>all.csv"), "rows.txt", resumes=True)
    for line in ("echo name >all.csv; echo a >rows.txt", "printf 'b\\nc\\n' >>rows.txt", edit):
        shell(desk.folder, line)
        assert "has replaced" not in run(desk, order) + desk.display.read()
    assert sorted((desk.folder / "all.csv").read_text().split()) == ["a", "b", "c", "name"]
    assert "all inputs have succeeded before" in run(desk, order)


def test_a_follower_does_not_get_the_held_files_of_an_undone_job(desk):
    (desk.folder / "code.py").write_text("1\n")
    run(desk, script("echo 5 >code.py"))
    desk.undo(first := desk.job)
    run(desk, script("cat code.py >seen.csv"), first)
    assert (desk.folder / "seen.csv").read_text() == "1\n"
