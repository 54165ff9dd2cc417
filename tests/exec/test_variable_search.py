"""The search for the variables that a command's code names."""

import json
import os
import shlex
import shutil
import subprocess

import pytest

from econode.project import code_files
from econode.project.home_variables import is_setting
from econode.project.variable_search import VariableSearch
from tests.exec.installed_projects import write_files

READS = 'import os\nscale = os.environ.get("SCALE", "1")\n'
IN_C = '#include <stdlib.h>\nint main() { return !getenv("SCALE"); }\n'
NOTEBOOK = json.dumps({"cells": [{"cell_type": "code", "source": [READS]}]})
NAMING = [
    ("python a.py", {"a.py": READS}),
    ("./a", {"a": "#!/usr/bin/env python3\n" + READS}),
    ("timeout 9 python -u sub/a.py", {"sub/a.py": "import b as c", "sub/b.py": READS}),
    ("python -m lab", {"lab/__main__.py": "from . import b", "lab/b.py": READS}),
    ("python -m lab.x.a", {"src/lab/x/a.py": "from ..b import c", "src/lab/b.py": READS}),
    ("python a.py", {"a.py": "from lab import (\n  a,\n  b,\n)", "lab/b.py": READS}),
    ("python a.py", {"a.py": "import lab.b", "lab/__init__.py": READS, "lab/b.py": ""}),
    ("python a.py", {"a.py": "sys.path.append('x/y')\nimport b", "x/y/b.py": READS}),
    ("python a.py", {"a.py": "subprocess.run(['sh', 'b.sh'])", "b.sh": "echo $SCALE"}),
    ("python a.py", {"a.py": "os.system('echo #${SCALE}')"}),
    ("python a.py", {"a.py": "import b\nb.get('SCALE')", "b.py": "get = os.getenv"}),
    ("python a.py", {"a.py": "os.environ[f'APP_{key}']"}),
    ("python a.py", {"a.py": "class A(BaseSettings):\n    scale: int = 1"}),
    ("python a.py", {"a.py": "os.environ['SCALE'] = os.getenv('SCALE', '1')"}),
    ("python a.py", {"a.py": "if x:\n    os.environ['SCALE'] = '1'\n" + READS}),
    ("python a.py", {"a.py": "import b\nos.environ['SCALE'] = '1'", "b.py": READS}),
    ("python -c 'import os; from a import *'", {"a.py": READS}),
    ("python a.py --config=a.yaml", {"a.yaml": "scale: ${oc.env:SCALE}"}),
    ("python a.py SCALE=2", {"a.py": READS}),
    ("""python -c 'import os; os.getenv("SCALE")'""", {}),
    ("train", {"pyproject.toml": '[project.scripts]\ntrain = "a:main"', "a.py": READS}),
    ("python -m pytest -q", {"tests/test_a.py": "import a", "a.py": READS}),
    ("pytest tests/test_a.py::test_b", {"tests/test_a.py": "", "tests/conftest.py": READS}),
    ("jupyter execute a.ipynb", {"a.ipynb": NOTEBOOK}),
    ("sh -c 'echo $SCALE'", {}),
    ("sh -c 'printenv SCALE'", {}),
    ("sh -c 'cd sub && python a.py'", {"sub/a.py": READS}),
    ("sh -c 'for f in *.py; do python $f; done'", {"a.py": READS}),
    ("bash run", {"run": 'echo "# ${SCALE:-1}"'}),
    ("bash a.sh", {"a.sh": "echo $((2 * SCALE))"}),
    ("bash a.sh", {"a.sh": "SCALE=${SCALE:-1}"}),
    ("bash a.sh", {"a.sh": "SCALE=$(echo $SCALE)"}),
    ("bash a.sh", {"a.sh": "if a; then\nSCALE=1\nfi\necho $SCALE"}),
    ("bash a.sh", {"a.sh": "a && SCALE=1\necho $SCALE"}),
    ("bash a.sh", {"a.sh": "SCALE=1 true\necho $SCALE"}),
    ("bash a.sh", {"a.sh": "SCALE=1\npython a.py", "a.py": READS}),  # only home exports it
    ("bash a.sh", {"a.sh": "cat <<END >b\nit's\nSCALE=1\n# $SCALE\nEND"}),
    ("bash a.sh", {"a.sh": f"python - <<'END'\n{READS}END"}),
    ("bash a.sh", {"a.sh": "x=$(python a.py)", "a.py": READS}),
    ("bash a.sh", {"a.sh": """awk 'BEGIN { print ENVIRON["SCALE"] }'"""}),
    ("bash x/a.sh", {"x/a.sh": '. "$(dirname "$0")/b"', "x/b": "echo $SCALE"}),
    ("bash x/a.sh", {"x/a.sh": 'sh "$HERE/b.sh"', "x/b.sh": "echo $SCALE"}),
    ("make", {"Makefile": "SCALE ?= 1\nall:\n\techo $(SCALE)"}),
    ("make", {"Makefile": "all:\n\t@echo $$SCALE"}),
    ("make", {"Makefile": "ifdef SCALE\nX = 1\nendif"}),
    ("make", {"Makefile": "X := $(shell echo $$SCALE)"}),
    ("make -C x", {"x/Makefile": "include b.mk", "x/b.mk": "X = ${SCALE}"}),
    ("make -f rules", {"rules": "all:\n\t$(PYTHON) a.py", "a.py": READS}),
    ("make", {"Makefile": "a: a.o", "a.c": IN_C}),
    ("Rscript a.R", {"a.R": 'source("b.R")', "b.R": 'Sys.getenv("SCALE", "1")'}),
    ("node a.js", {"a.js": "const b = require('./b')", "b.js": "x = process.env.SCALE == 1"}),
    ("node a.mjs", {"a.mjs": "const { A, SCALE = 1 } = process.env"}),
    ("npm test", {"package.json": '{"scripts": {"test": "node a"}}', "a.js": "env['SCALE']"}),
    ("sh -c 'cc a.c && ./a.out'", {"a.c": '#include "b.h"', "b.h": "", "b.c": IN_C}),
    ("go run .", {"x/a.go": 'var s = os.Getenv("SCALE")'}),
    ("cargo run", {"src/main.rs": """fn a<'a>() {}\nstd::env::var("SCALE");"""}),
    ("perl a.pl", {"a.pl": "print $ENV{SCALE};"}),
    ("ruby a.rb", {"a.rb": "require_relative 'b'", "b.rb": "ENV.fetch('SCALE')"}),
    ("julia a.jl", {"a.jl": 'get(ENV, "SCALE", "1")'}),
]
NOT_NAMING = [
    ("python a.py", {"a.py": "import os", "b.py": READS}),
    ("python a.py", {"a.py": '# os.environ["SCALE"], as in b.py\n# import b', "b.py": READS}),
    ("python a.py", {"a.py": '#!/bin/python\n"""Ignores os.environ["SCALE"]."""'}),
    ("python a.py", {"a.py": 'def f():\n    """Ignores $SCALE."""'}),
    ("python a.py", {"a.py": "SCALE = 2\nos.getenv('RESCALE', SCALE)\nos.getenv('SCALE_2')"}),
    ("python a.py", {"a.py": "print(table['SCALE'])"}),
    ("python a.py", {"a.py": "os.environ['SCALE'] = '2'\nimport b\n" + READS, "b.py": READS}),
    ("python a.py", {"a.py": "print('see b.py')", "b.py": READS}),
    ("python a.py data.csv", {"data.csv": "$SCALE"}),
    ("python ../a.py", {"../a.py": READS}),
    ("node a.js", {"a.js": "require('./node_modules/b')", "node_modules/b.js": "env.SCALE"}),
    ("env SCALE=2 python a.py", {"a.py": READS}),
    ("env -u SCALE python a.py", {"a.py": READS}),
    ("echo '$SCALE' a.py", {"a.py": READS}),
    ("sh -c 'SCALE=2 python a.py'", {"a.py": READS}),
    ("sh -c 'cd . && export SCALE=2 && python a.py'", {"a.py": READS}),
    ("sh -c 'unset SCALE; python a.py'", {"a.py": READS}),
    ("sh a.sh", {"a.sh": "# it's $SCALE\ntrue # $SCALE\necho '$SCALE' \\$SCALE $SCALED"}),
    ("sh a.sh", {"a.sh": 'SCALE=2\nif a; then python -c "print($SCALE)"; fi'}),
    ("sh a.sh", {"a.sh": "for SCALE in 1 2; do\n  echo $SCALE\ndone"}),
    ("sh a.sh", {"a.sh": "while read SCALE; do echo $SCALE; done"}),
    ("make", {"Makefile": "# $(SCALE)\nall:\n\techo $(SCALE)\nSCALE := 2"}),
    ("make SCALE=2", {"Makefile": "all:\n\techo $(SCALE)"}),
    ("node a.js", {"a.js": "// process.env.SCALE\n/* env.SCALE */ const SCALE = 1; `${SCALE}`"}),
    ("Rscript a.R", {"a.R": 'Sys.setenv(SCALE = 2)\nSys.getenv("SCALE")'}),
    ("perl a.pl", {"a.pl": 'my $SCALE = 1; print "$SCALE";'}),
]


def search(folder, line, files):
    (folder := folder / "project").mkdir(exist_ok=True)
    write_files(folder, files)
    searcher = VariableSearch(["SCALE", "APP_SIZE", "UNUSED"], str(folder), [str(folder)])
    return searcher.find([shlex.split(line)]), searcher.files.is_cut


@pytest.mark.parametrize(("line", "files"), NAMING)
def test_a_variable_is_found(tmp_path, line, files):
    found, is_cut = search(tmp_path, line, files)
    assert (list(found), is_cut) == (["APP_SIZE" if "APP_" in str(files) else "SCALE"], False)


@pytest.mark.parametrize(("line", "files"), NOT_NAMING)
def test_a_word_that_is_not_read_from_the_environment_is_not_found(tmp_path, line, files):
    assert search(tmp_path, line, files) == ({}, False)


@pytest.mark.skipif(not shutil.which("cc"), reason="this system lacks the program cc")
def test_a_compiled_program_is_searched(tmp_path):
    search(tmp_path, "true", {"a.c": IN_C})
    subprocess.run(["cc", "a.c", "-o", "a"], cwd=tmp_path / "project", check=True)
    assert search(tmp_path, "./a", {}) == ({"SCALE": "a"}, False)


def test_cycles_pipes_and_other_encodings_end_the_search_normally(tmp_path):
    search(tmp_path, "true", {"a.sh": "sh a.sh; python b.py; python c.py; python d.py"})
    os.mkfifo(tmp_path / "project/b.py")
    (tmp_path / "project/c.py").symlink_to("c.py")
    (tmp_path / "project/d.py").write_bytes(b"# \xe9\0\nimport b, c, d\n" + READS.encode())
    assert search(tmp_path, "sh a.sh", {}) == ({"SCALE": "d.py"}, False)


@pytest.mark.parametrize("limit", ["FILES_MAX", "BYTES_MAX", "FILE_BYTES_MAX", "LISTED_MAX"])
def test_a_search_that_reaches_a_limit_says_so(tmp_path, monkeypatch, limit):
    monkeypatch.setattr(code_files, limit, 1)
    files = {"a.py": "import x.b", "x/b.py": READS}
    assert search(tmp_path, "python a.py", files) == ({}, True)


def test_only_variables_that_describe_no_machine_count():
    own = "SCALE DEBUG USER_COUNT HOME_TEAM PYTHONHASHSEED CFLAGS data"
    machines = "PATH HOME TERM CI https_proxy SSL_CERT_FILE XDG_DATA_HOME SSH_TTY ECONODE_TOKEN TZ"
    variables = dict.fromkeys(f"{own} {machines}".split(), "1")
    variables |= {"CONDA_PREFIX": "/conda", "CC": "/conda/bin/cc"}
    assert [x for x in (*variables, "UNSET") if is_setting(x, variables)] == own.split()


def test_an_included_tool_is_not_searched(tmp_path):
    (tmp_path / "project").mkdir()
    for tool in (tmp_path / "tool", tmp_path / "project/tool"):
        tool.write_bytes(b"\x7fELF\0getenv\0ARGS\0")
    roots = [str(tmp_path / "project"), str(tmp_path / "tool")]
    searches = (VariableSearch(["ARGS"], roots[0], roots).find([[x]]) for x in ("./tool", roots[1]))
    assert list(searches) == [{"ARGS": "tool"}, {}]
