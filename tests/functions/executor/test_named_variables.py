"""A function whose code names a variable that is set here stays on this machine."""

import sys
from types import ModuleType

import pytest

from econode.functions.capture.programs import CaptureOptions, Programs
from econode.functions.capture.store import ScratchStore
from econode.functions.progress import Warner
from tests.functions.executor.parts import make_endings
from tests.functions.executor.test_faults import make_call


@pytest.mark.parametrize(
    ("source", "sent", "expected"),
    [
        ("def f(c): return c.getenv(b'UNIT')", (), "UNIT"),
        ("def f(c): return c.getenv(b'UNIT')", ("UNIT",), ""),
        ("def f(c): return [c.system('echo ${UNIT:-g}') for _ in c]", (), "UNIT"),
        ("NAME = 'UNIT'\ndef g(c): return c.get(NAME)\ndef f(c): return g(c)", (), "UNIT"),
        ("def f(c, name='UNIT'): return c.get(name)", (), "UNIT"),
        ("def f(c):\n    '''Ignores $UNIT.'''\n    c['UNIT'] = c.get('PATH', 'UNSET')", (), ""),
        ("def g(c): return c.get('UNIT')\ndef f(c): return c.UNIT", (), ""),
    ],
)
def test_a_call_knows_the_variable_that_its_code_names(
    tmp_path, monkeypatch, source, sent, expected
):
    monkeypatch.setenv("UNIT", "mg")
    monkeypatch.setitem(sys.modules, "__main__", script := ModuleType("__main__"))
    exec(source, vars(script))
    programs = Programs(CaptureOptions(variables=sent), ScratchStore(None, tmp_path), Warner())
    assert programs.bind(script.f, {})((1,), {}).unsent_variable == expected


@pytest.mark.parametrize("runs_here", [True, False])
def test_it_warns_once_and_leaves_the_checks_on_where_sellers_must_run_it(tmp_path, runs_here):
    review, call = make_endings(tmp_path).review, make_call(tmp_path)
    call.unsent_variable, call.program.runs_here = "UNIT", runs_here
    with pytest.warns(UserWarning, match=r"env=\['UNIT'\]") as told:  # noqa: PT031
        review.note_unsent_variable(call)
        review.note_unsent_variable(call)
    assert (len(told), call.program.is_pinned, call.program.reads_here) == (1, runs_here, runs_here)
