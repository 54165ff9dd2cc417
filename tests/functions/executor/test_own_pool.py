"""The own machine is a process pool, however its processes start. Each case is a real script, whose
Executor talks to a node that knows no seller."""

import re
import textwrap

import pytest

from tests.functions.executor.forked_scripts import run_script
from tests.system.network import make_environment

pytestmark = pytest.mark.networks
HEAD = """
import multiprocessing, os, sys, warnings
from concurrent.futures.process import BrokenProcessPool
from tests.functions.executor.alone import Executor
"""


@pytest.fixture
def run(tmp_path):
    def run(source, **modules):
        for name, text in {**modules, "main": HEAD + textwrap.dedent(source)}.items():
            (tmp_path / f"{name}.py").write_text(text)
        done = run_script(["main.py"], tmp_path, make_environment())
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines(), done.stderr

    return run


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver", "a new interpreter"])
def test_state_lasts_and_the_programs_changes_arrive(run, method):
    guard = "True" if " " in method else '__name__ == "__main__"'
    source = f"""
        import functools, config
        SEEN, RATE, PID = [], 1, None
        class Price:
            tax = 0
        @functools.cache
        def load(): SEEN.append("loaded")
        def prepare(word):
            global PID
            PID = os.getpid()
            SEEN.append(word)
        def old(): return "old"
        def new(): return "new"
        pick = old
        def look(item):
            load()
            values = RATE, item.tax, config.FEE, pick()
            return *SEEN, *values, type(item) is Price, PID == os.getpid()
        if {guard}:
            context = multiprocessing.get_context({method.replace("a new interpreter", "spawn")!r})
            with Executor(1, context, prepare, ["prepared"]) as pool:
                print(*pool.submit(look, Price()).result())
                RATE, Price.tax, config.FEE, pick = 2, 3, 4, new
                print(*pool.submit(look, Price()).result())
                pick = old
                def later(): return look(Price())[2:], os.environ["LATE"], os.getcwd()[-5:]
                os.environ["LATE"] = "set"
                os.mkdir("inner"), os.chdir("inner")
                print(*pool.submit(later).result())
    """
    assert run(source, config="FEE = 0")[0] == [
        "prepared loaded 1 0 0 old True True",
        "prepared loaded 2 3 4 new True True",
        "(2, 3, 4, 'old', True, True) set inner",
    ]


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_what_a_module_reads_at_its_import_ties_no_function_to_this_machine(run, method):
    source = f"""
        if __name__ == "__main__":
            import rates
            with Executor(1, multiprocessing.get_context({method!r})) as pool:
                print(pool.submit(rates.rate).result())
    """
    rates = "import importlib\nRATE = importlib.import_module('plug' + 'in').RATE\n"
    rates += "SIZE = len(open('plugin.py').read())\ndef rate(): return RATE, SIZE"
    assert run(source, rates=rates, plugin="RATE = 3") == (["(3, 8)"], "")


def test_a_reloaded_module_reaches_the_process(run):
    source = """
        import importlib, rates
        sys.dont_write_bytecode = True
        def use(): return rates.rate()
        with Executor(1) as pool:
            print(pool.submit(use).result())
            open("rates.py", "w").write("def rate(): return 'second one'")
            importlib.reload(rates)
            print(pool.submit(use).result())
    """
    assert run(source, rates="def rate(): return 'first'")[0] == ["first", "second one"]


def test_a_module_that_was_edited_since_its_import_does_not_travel(run):
    source = """
        import rates
        open("rates.py", "w").write("def rate(): return 'second one'")
        with Executor(1) as pool:
            print(pool.submit(rates.rate).result())
    """
    lines, errors = run(source, rates="def rate(): return 'first'")
    assert lines == ["first"]
    assert re.search("runs on this machine alone: .*rates.py has changed since", errors)


@pytest.mark.full
def test_libraries_that_have_started_threads_do_not_hang(run):
    source = """
        import numpy as np
        from sklearn.cluster import KMeans
        def fit(): return KMeans(2).fit(np.arange(4_000.0).reshape(-1, 1)).n_iter_ > 0
        fit()
        with Executor(1) as pool: print(pool.submit(fit).result(120))
        import polars as pl
        def add(): return pl.DataFrame({"k": [1, 1]}).group_by("k").len().sort("k")["len"][0]
        add()
        with Executor(1) as pool: print(pool.submit(add).result(120))
    """
    assert run(source)[0] == ["True", "2"]


def test_processes_begin_anew_and_chunks_stay_together(run):
    source = """
        import random
        def where(_): return os.getpid()
        def draw(_): return random.random()
        with Executor(1, max_tasks_per_child=2) as pool:
            pids = list(pool.map(where, range(12), chunksize=3))
        print([pids.count(x) for x in dict.fromkeys(pids)], pool.checks)
        with Executor(1, initializer=random.seed, initargs=[5]) as pool:
            random.seed(5)
            print(list(pool.map(draw, range(3))) == [random.random() for _ in range(3)])
        print(multiprocessing.active_children())
    """
    assert run(source)[0] == ["[6, 6] {'own': 4}", "True", "[]"]


def test_a_broken_process_fails_as_in_a_process_pool_and_the_others_go_on(run):
    source = """
        with Executor(1, initializer=lambda: 1 / 0) as pool:
            error = pool.submit(abs, 1).exception()
            print(isinstance(error, BrokenProcessPool), "ZeroDivisionError" in str(error))
        with Executor(1) as pool:
            error = pool.submit(os._exit, 3).exception()
            print(isinstance(error, BrokenProcessPool), "code 3" in str(error))
            print(pool.submit(abs, -1).result())
        for args, options in [((0,), {}), ((2,), {"max_workers": 2}), ((), {"initializer": 1})]:
            try: Executor(*args, **options)
            except (TypeError, ValueError) as error: print(type(error).__name__)
    """
    assert run(source)[0] == ["True True", "True True", "1", "ValueError", "TypeError", "TypeError"]


def test_calls_that_return_one_name_are_warned_of(run):
    source = """
        from pathlib import Path
        def write(n): Path("out.txt").write_text(str(n)); return Path("out.txt")
        with Executor(1) as pool: print(*pool.map(write, range(3)))
        with Executor(1, folder="kept") as pool: paths = list(pool.map(write, range(3)))
        print(*map(Path.read_text, paths))
    """
    output, errors = run(source)
    assert output == ["out.txt out.txt out.txt", "0 1 2"]
    assert "give each file a name of its own" in errors


def test_the_cache_notices_a_file_that_only_compiled_code_reads(run, tmp_path):
    source = """
        import subprocess, duckdb
        os.environ["ECONODE_CACHE"] = os.path.abspath(".cache")
        def add(path):
            print("ran")
            return duckdb.connect().sql(f"select sum(v) from '{path}'").fetchall()[0][0]
        for text in ("v\\n1\\n", None, "v\\n20\\n"):
            text and open("a.csv", "w").write(text)
            with Executor(1, cache=True) as pool: print(pool.submit(add, "a.csv").result())
    """
    assert run(source)[0] == ["ran", "1", "1", "ran", "20"]


def test_globals_that_share_objects_stay_joined(run):
    source = """
        class Node:
            def __init__(self): self.tags = {"a", "b", "c"}
            def weight(self): return 1
        NODES = [Node() for _ in range(3)]
        DISTANCES = {node: number for number, node in enumerate(NODES)}
        def count(): return len(NODES)
        def look(): return [DISTANCES.get(node) for node in NODES], NODES[0].weight()
        with Executor(1) as pool:
            print(pool.submit(abs, 1).result(), *pool.submit(look).result())
            DISTANCES[NODES[0]] = 7
            print(*pool.submit(look).result())
            NODES.pop()
            Node.weight = lambda self: 2
            print(pool.submit(count).result(), *pool.submit(look).result())
    """
    assert run(source)[0] == ["1 [0, 1, 2] 1", "[7, 1, 2] 1", "2 [7, 1] 2"]


def test_nothing_undoes_an_initializers_work(run):
    source = """
        import logging, random, types, work
        from work import STATE
        logging.basicConfig()
        logging.getLogger("app").setLevel("INFO")
        SIM = types.SimpleNamespace(rng=random.Random(1), scale=1)
        def prepare():
            SIM.scale = 10
            work.fill()
            logging.getLogger("app").addHandler(logging.FileHandler("app.log"))
        def draw(): return SIM.scale, SIM.rng.random()
        def look(): logging.getLogger("app").info("seen"); return STATE
        with Executor(1, initializer=prepare) as pool:
            drawn = [pool.submit(draw).result() for _ in range(3)]
            print({scale for scale, _ in drawn}, len(set(drawn)), drawn[0][1] == SIM.rng.random())
            logging.getLogger("other").setLevel("ERROR")
            print(pool.submit(look).result(), open("app.log").read().split())
    """
    work = "STATE = {}\ndef fill(): STATE['n'] = 10"
    assert run(source, work=work)[0] == ["{10} 3 True", "{'n': 10} ['seen']"]


def test_odd_settings_of_libraries_break_no_call_and_take_no_secret_along(run):
    source = """
        import matplotlib, numpy as np
        matplotlib.rcParams["axes.prop_cycle"] = matplotlib.cycler(color=np.eye(3))
        os.environ["API_TOKEN"] = TOKEN = "0123456789abcdef"
        log = open("log", "w")
        def size(): return matplotlib.rcParams["font.size"]
        for formatter in (lambda x: TOKEN), (lambda x: log.name):
            np.set_printoptions(formatter={"float": formatter})
            with warnings.catch_warnings(record=True) as told, Executor(1) as pool:
                for matplotlib.rcParams["font.size"] in 5, 6: print(pool.submit(size).result())
            print(*("settings of numpy" in str(each.message) for each in told))
    """
    assert run(source)[0] == ["5.0", "6.0", "True"] * 2


def test_the_cache_keeps_no_call_whose_program_writes_files(run):
    source = """
        os.environ["ECONODE_CACHE"] = os.path.abspath(".cache")
        def write(): return os.system("echo hello > out.txt")
        for _ in range(2):
            with Executor(1, cache=True) as pool: pool.submit(write).result()
            os.remove("out.txt")
    """
    assert run(source)[0] == []


def test_a_program_ends_without_a_shutdown_and_its_programs_hear_ctrl_c(run):
    source = """
        import signal, subprocess
        def interrupt(): return subprocess.run("kill -INT $$", shell=True).returncode
        print(Executor(1).submit(interrupt).result() == -signal.SIGINT)
        multiprocessing.get_logger()
    """
    assert run(source)[0] == ["True"]


def test_exit_handlers_come_after_the_calls_and_a_call_can_end_the_program(run):
    source = """
        import atexit, numpy as np
        RNG = np.random.default_rng(1)
        def draw(): return RNG.random()
        pool = Executor(1)
        error = pool.submit(sys.exit, 3).exception()
        print(type(error).__name__, error.code, pool.submit(draw).result() == draw())
        futures = [pool.submit(sum, range(100_000)) for _ in range(50)]
        atexit.register(lambda: print(all(each.done() for each in futures)))
    """
    assert run(source) == (["SystemExit 3 True", "True"], "")


def test_a_started_program_does_not_overtake_the_calls_prints(run):
    source = """
        import subprocess
        def greet(number):
            print("before", number)
            subprocess.run(["echo", "program"])
        with Executor(1) as pool:
            list(pool.map(greet, range(200)))
    """
    assert run(source)[0] == [x for number in range(200) for x in (f"before {number}", "program")]


@pytest.mark.parametrize("place", ["top", "function"])
def test_numpy_draws_from_the_calls_seed_wherever_it_is_imported(run, place):
    """Otherwise this machine's check would contradict each seller."""
    source = f"""
        import random
        from econode.runtime.seeds import SEED_BYTES
        {"import numpy" * (place == "top")}
        def draw():
            {"import numpy" * (place == "function")}
            return numpy.random.rand(), numpy.random.default_rng().random()
        def draw_with(seed):
            os.urandom = lambda n: bytes([seed]) * n if n == SEED_BYTES else random.randbytes(n)
            with Executor(1) as pool:
                return pool.submit(draw).result()
        print(draw_with(1) == draw_with(1) != draw_with(2), "numpy.random" in sys.modules)
    """
    assert run(source) == (["True False"], "")


def test_an_initializer_that_is_the_first_to_use_numpys_generator_seeds_it(run):
    source = """
        import numpy
        def prepare(): numpy.random.seed(0)
        def draw(): return numpy.random.rand()
        with Executor(1, initializer=prepare) as pool:
            drawn = pool.submit(draw).result()
        prepare()
        print(drawn == draw())
    """
    assert run(source)[0] == ["True"]
