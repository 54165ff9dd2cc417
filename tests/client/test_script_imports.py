"""A script needs no packages only if that can be read from its source."""

import random

import pytest

from econode.exec.environments.script_imports import Need, find_need


@pytest.mark.parametrize(
    ("files", "need"),
    [
        ({"a.py": "import os, json\nfrom xml.etree import ElementTree"}, Need.NOTHING),
        ({"a.py": "\ufeffimport csv\r\nprint('\\d')\r\n"}, Need.NOTHING),
        ({"a.py": "import b", "b.py": "import a, math"}, Need.NOTHING),
        ({"a.py": "import b.c", "b/__init__.py": "from . import c", "b/c.py": ""}, Need.NOTHING),
        ({"a.py": "from b import c", "b/c.py": "import math"}, Need.UNKNOWN),
        ({"a.py": "import subprocess"}, Need.UNKNOWN),
        ({"a.py": "import pickle"}, Need.UNKNOWN),
        ({"a.py": "import os\nos.system('pytest')"}, Need.UNKNOWN),
        ({"a.py": "from os import execvp"}, Need.UNKNOWN),
        ({"a.py": "__import__('num' + 'py')"}, Need.UNKNOWN),
        ({"a.py": "def f():\n    import numpy"}, Need.PACKAGES),
        ({"a.py": "import b", "b.py": "import numpy"}, Need.PACKAGES),
        ({"a.py": "import json", "json.py": "import numpy"}, Need.PACKAGES),
        ({"a.py": "import b", "b/__init__.py": "", "b/c/d.py": "import numpy"}, Need.PACKAGES),
        ({"a.py": "import b", "b/__init__.py": "", "b/c.so": ""}, Need.PACKAGES),
        ({"a.py": "import datasets", "datasets/a.csv": ""}, Need.PACKAGES),
        ({"a.py": "import distutils"}, Need.PACKAGES),
        ({"a.py": "print 'old'"}, Need.PACKAGES),
        ({}, Need.PACKAGES),
    ],
)
def test_the_need_of_a_script(tmp_path, files, need):
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert find_need(["-u", "a.py", "-m"], str(tmp_path)) is need


@pytest.mark.parametrize("words", [[], ["-"], ["-c"], ["-m", "json"], ["-i", "a.py"], ["."]])
def test_other_ways_to_start_python_get_the_packages(tmp_path, words):
    (tmp_path / "a.py").touch()
    assert find_need(words, str(tmp_path)) is Need.PACKAGES


def test_no_source_raises(tmp_path):
    chance = random.Random(1)
    pieces = [b"import ", b"os", b"\n", b"\0", b"\xff", b"(" * 300, b"# coding: x", b"-" * 9_000]
    for _ in range(300):
        (tmp_path / "a.py").write_bytes(b"".join(chance.choices(pieces, k=chance.randrange(6))))
        assert find_need(["a.py"], str(tmp_path)) in Need
