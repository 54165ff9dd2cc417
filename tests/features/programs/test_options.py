"""Mistakes in the options of `exec` are explained before a job begins."""

import subprocess

from node.machine.installation import make_command


def test_an_unquoted_name_with_its_short_id_is_not_taken_for_the_program(tmp_path):
    arguments = ["exec", "--home", tmp_path, "--on", "~bob", "…3kD9fQ", "--", "make"]
    done = subprocess.run([*make_command("node.cli"), *arguments], capture_output=True, text=True)
    assert done.returncode != 0
    assert "give --on …3kD9fQ" in done.stderr
