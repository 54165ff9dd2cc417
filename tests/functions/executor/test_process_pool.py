"""`econode.Pool` against `multiprocessing.Pool`, and where it differs on purpose."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.functions.executor.test_own_pool import run  # noqa: F401
from tests.system.network import make_environment

pytestmark = pytest.mark.networks


def test_it_behaves_like_the_standard_pool(tmp_path):
    def observe(module):
        command = [sys.executable, "main.py", module]
        return json.loads(subprocess.check_output(command, cwd=tmp_path, env=make_environment()))

    (tmp_path / "main.py").write_text(Path(__file__).with_name("pool_cases.py").read_text())
    assert observe("econode") == observe("multiprocessing")


def test_it_fills_a_big_partner_and_fails_where_the_standard_pool_hangs(run):  # noqa: F811
    lines, errors = run("""
        import signal
        from econode import Pool
        counter = multiprocessing.get_context("fork").Value("i")
        def show_error(result):
            try: result.get()
            except Exception as error: print(type(error).__name__)
        with Pool(2) as pool:
            pool.map(abs, range(1_360))
            print(pool.executor.checks)
            pool.apply_async(lambda: counter.value, callback=lambda x: 1 / x).get()
            show_error(pool.apply_async(os._exit, [1]))
            show_error(pool.apply_async(lambda: (x for x in ())))
            endless = pool.apply_async(signal.pause)
        show_error(endless)
    """)
    assert lines == ["{'own': 136}", "ProcessBroke", "TypeError", "TimeoutError"]
    assert "ZeroDivisionError" in errors
    assert "econode exec" in errors
