"""A script in the sandbox gives the exit code, the output and the files that `python` gives."""

import gzip
import subprocess
import sys
import warnings
from pathlib import Path

import pytest

from econode.formats.file_list import decode_with_files
from econode.functions.calls import FunctionOutcome
from econode.functions.capture.offer import FileSupplier
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.capture.programs import CaptureOptions, Programs
from econode.functions.capture.store import ScratchStore
from econode.functions.progress import Warner
from econode.functions.results.decoding import decode_result
from econode.functions.travelling import run_script
from node.tasks.commands.run_native import _reword_warnings
from tests.functions.executor.parts import make_endings
from tests.functions.native.seller import needs_landlock, selling

pytestmark = [pytest.mark.networks, needs_landlock, pytest.mark.usefixtures("index")]
GIVEN = {"beside.py": b"TAX = 7\n", "data.txt": b"one\r\ntwo\n"}
SCRIPTS = {
    "order of the end": """
import atexit, threading, weakref
from concurrent.futures import ThreadPoolExecutor
class Last:
    def __del__(self): print("finalized", WORDS)
WORDS, last, pool = ["a"], Last(), ThreadPoolExecutor()
weakref.finalize(last, print, "weak")
atexit.register(print, "exit")
print(pool.submit(abs, -1).result())
threading.Thread(target=lambda: (threading.main_thread().join(), print("thread"))).start()
threading.Thread(target=threading.Event().wait, daemon=True).start()
exit(3)""",
    "open files": """
import beside, csv, gzip, tempfile, zipfile
rows = csv.writer(open("table.csv", "w")); rows.writerows([n] for n in range(3000))
packed = gzip.open("a.gz", "wt"); packed.write("text")
archive = zipfile.ZipFile("a.zip", "w"); archive.writestr(zipfile.ZipInfo("a"), "text")
beside.log = open("data.txt", "r+"); beside.log.write("ONE")
passing = tempfile.NamedTemporaryFile(dir=".")""",
    "many files": "os.mkdir('.d')\nfor n in range(70): open(f'.d/{n}', 'w').write(str(n))",
    "wrapped": "sys.stdout = io.TextIOWrapper(sys.stdout.buffer, 'latin-1'); print('é')",
    "detached": "sys.stdout = io.TextIOWrapper(sys.stdout.detach()); print(1); quit('why')",
    "closed": "print(1); sys.stdout.close(); sys.stderr.close(); os.close(1)",
    "replaced": "print(1); sys.stdout = open('log', 'w'); print(2); print(3, file=sys.__stdout__)",
    "descriptors": """
sys.stdout.reconfigure(newline="\\r\\n"); print(os.read(0, 1), sys.stdin.readlines())
os.write(1, b"\\xff"); os.write(2, b"raw")""",
    "warnings and logs": """
import logging, warnings
warnings.warn("careful")
logging.basicConfig(level=logging.INFO); logging.info("told")
raise KeyError(sys.argv)""",
    "syntax": "def",
    "hook": "sys.excepthook = lambda *_: sys.exit(9)\n1 / 0",
    "its place": """
import glob
here = os.path.dirname(__file__)
print(__name__, __file__, glob.glob("*.txt"))
os.mkdir("inner"); os.chdir("inner")
import beside
print(beside.TAX, open(here + "/data.txt").read(), len(open(__file__).read()))""",
    "thread pools": """
from multiprocessing.dummy import Pool
print((pool := Pool(2)).map(abs, [-1, -2]))""",
}


@pytest.fixture
def folder(tmp_path, monkeypatch):
    (folder := tmp_path / "buyer").mkdir()
    monkeypatch.chdir(folder)
    for name, content in GIVEN.items():
        Path(name).write_bytes(content)
    return folder


def make_call(seller, source):
    def put(path):
        return seller.put(path.read_bytes(), path.name)

    store = ScratchStore(put, seller.home.parent)
    programs = Programs(CaptureOptions(), store, Warner())
    files = {name: programs.share(name) for name in GIVEN}
    with warnings.catch_warnings():
        warnings.resetwarnings()
        call = programs.bind(run_script, {})(
            (source, ["job.py", "x"], files["data.txt"], files), {}
        )
    FileSupplier(OfferRules(), store).supply(call)
    return call


async def run(seller, call):
    """The script's result. It leaves nothing unreturned, and its warnings are printed."""
    files, body = decode_with_files((await seller.execute(call.data)).output)
    outcome = FunctionOutcome(body, [seller.find(each) for each in files])
    reply = decode_result(call, outcome)
    assert (reply.error, reply.notes.left, reply.notes.output) == (None, (), ())
    with _reword_warnings():
        warnings.simplefilter("always")
        make_endings(seller.home).review.accept_or_requeue(call, outcome, reply)
    return reply.value


def read(files):
    found = {name: x if isinstance(x, bytes) else x.read_bytes() for name, x in files.items()}
    return {name: gzip.decompress(x) if name.endswith(".gz") else x for name, x in found.items()}


@pytest.mark.parametrize("name", SCRIPTS)
async def test_a_script_ends_as_under_python(tmp_path, folder, capsys, name):
    Path("job.py").write_text(source := f"import io, os, sys\n{SCRIPTS[name]}\n")
    async with selling(tmp_path) as seller:
        code, output, errors, written = await run(seller, make_call(seller, source))
    command = [sys.executable, "-B", "job.py", "x"]
    plain = subprocess.run(command, input=GIVEN["data.txt"], capture_output=True, env={})
    streams = [each.replace(bytes(folder), b".") for each in (plain.stdout, plain.stderr)]
    assert [code, output, errors.encode()] == [plain.returncode, *streams]
    files = read({str(x): x for x in Path().rglob("*") if x.is_file() and x.name != "job.py"})
    assert read(written) == dict(files.items() - GIVEN.items())
    assert capsys.readouterr().err == ""


@pytest.mark.usefixtures("folder")
async def test_a_repeated_run_has_a_new_process_and_the_same_random_numbers(tmp_path):
    source = "import beside, random\nbeside.TAX += 1\nprint(beside.TAX, random.random(), __file__)"
    async with selling(tmp_path) as seller:
        call = make_call(seller, source)
        first = await run(seller, call)
        assert first == await run(seller, call) != await run(seller, make_call(seller, source))
        assert not list(seller.home.glob("native/runs/*"))


@pytest.mark.usefixtures("folder")
@pytest.mark.parametrize(
    ("line", "told"),
    [("os.getenv('RATE')", "as an argument"), ("os.path.exists('kept')", "--file sends")],
)
async def test_a_warning_is_in_the_commands_terms(tmp_path, monkeypatch, capsys, line, told):
    monkeypatch.setenv("RATE", "19")
    Path("kept").touch()
    async with selling(tmp_path) as seller:
        await run(seller, make_call(seller, f"import os\n{line}"))
    said = capsys.readouterr().err
    assert said.startswith("warning: the script reads")
    assert told in said
