"""Small images that report how they were started, and how Econode's report differs on purpose."""

import os
from typing import NamedTuple

from econode.exec.formats.container_paths import HOME
from tests.sandbox.containers.images import make_system

REPORT = r"""#!/bin/sh
echo "name=$(id -un 2>/dev/null)"; echo "uid=$(id -u)"; echo "gid=$(id -g)"
echo "folder=$(pwd -P)"; echo "project=$(cat input.txt)"; echo "neighbour=$(cat /home/bob/note)"
echo "note=$(cat ~/note 2>/dev/null)"; echo "writes=$({ true >>~/note; } 2>/dev/null && echo yes)"
printf arguments=; for word; do printf '<%s>' "$word"; done; echo
tr '\0' '\n' </proc/$$/environ | while read -r line; do echo "\$$line"; done
"""
FILES = {
    "bin/report": REPORT,
    "app/start": '#!/bin/sh\nexport STARTED=yes\nexec "$@"\n',
    "app/settings.ini": "",
    "etc/passwd": "root:x:0:0::/root:/bin/sh\nann:x:1001:100::/home/ann:/bin/sh\n"
    "bob:x:1002:1002::/home/bob:/bin/bash\n",
    "etc/group": "root:x:0:\nusers:x:100:\nstaff:x:50:ann\nbob:x:1002:\n",
}
OWNERS = {"root": 0, "home/ann": 1001, "home/bob": 1002, "opt/home": 1001}
ADDED = (
    *("LANG", "SHELL", "TZ", "HF_HUB_OFFLINE", "OMPI_MCA_mpi_yield_when_idle"),
    *("OMPI_MCA_rmaps_base_oversubscribe", "PRTE_MCA_rmaps_default_mapping_policy"),
    "PRTE_MCA_prte_set_default_slots",
)
"""The variables that Econode adds, besides PWD, USER and LOGNAME."""
AS_ROOT = {"uid": "1000", "gid": "1000"}
OWN_HOME = {"$HOME": HOME, "writes": "yes"}


class Case(NamedTuple):
    """In `differences`, None stands for a line that only Docker prints."""

    dockerfile: list[str]
    words: list[str]
    differences: dict[str, str | None]
    options: tuple[str, ...] = ()


def list_cases(project):
    return {
        "no-user": Case([], ["report", "two words", "", "$HOME", "*"], AS_ROOT),
        "root": Case(["USER root", 'CMD ["report", "own"]'], [], AS_ROOT),
        "name": Case(["USER ann", 'CMD ["report", "replaced"]'], ["report", "typed"], {}),
        "number": Case(["USER 1002", 'ENV A="b  c" EMPTY= LANG=de_DE.UTF-8'], ["report"], {}),
        "name-and-group": Case(["USER ann:staff", 'ENTRYPOINT ["report"]'], ["typed"], {}),
        "unknown-number": Case(["USER 4321:77"], ["report"], OWN_HOME | {"name": "econode"}),
        "home": Case(["USER ann", "ENV HOME=/opt/home PATH=/opt/bin:/bin"], ["report"], {}),
        "home-in-project": Case(["USER ann", f"ENV HOME={project}/home"], ["report"], OWN_HOME),
        "both-exec": Case(["USER bob", 'ENTRYPOINT ["report", "a b"]', 'CMD ["c", "$d"]'], [], {}),
        "shell-cmd": Case(["USER bob", "ENV A=b", 'CMD report "$A c" $HOME ~'], [], {}),
        "shell-entry": Case(["USER bob", "ENTRYPOINT report $0 $#", "CMD lost"], [], {}),
        "empty-entry": Case(["USER bob", 'ENTRYPOINT [""]', 'CMD ["report", "own"]'], [], {}),
        "wrapper": Case(["USER ann", 'ENTRYPOINT ["/app/start"]'], ["report", "typed"], {}),
        "replaced-entry": Case(
            ["USER ann", 'ENTRYPOINT ["/app/start"]', 'CMD ["dropped"]'],
            [],
            {},
            ("--entrypoint", "report"),
        ),
        "removed-entry": Case(
            ["USER ann", 'ENTRYPOINT ["/app/start"]'], ["report", "typed"], {}, ("--entrypoint", "")
        ),
        "workdir": Case(
            ["USER ann", "WORKDIR /app", 'CMD ["report", "settings.ini", "input.txt"]'],
            [],
            {"arguments": "</app/settings.ini><input.txt>"},
        ),
        "workdir-shell": Case(
            ["USER ann", "WORKDIR /app", "CMD report settings.ini input.txt"],
            [],
            {"arguments": "</app/settings.ini><input.txt>"},
        ),
        "secret": Case(
            ["USER ann", "ENV HF_TOKEN=hf_QmZkT7rVx2LpW9aB MAX_TOKENS=512 A=b"],
            ["report"],
            {"$HF_TOKEN": None},
            ("--env", "A=typed"),
        ),
    }


def make_tree(top):
    make_system(top, "sh cat id tr")
    for path, text in (FILES | {f"{home}/note": f"of {home}\n" for home in OWNERS}).items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_text(text)
        (top / path).chmod(0o755)
    for home, owner in OWNERS.items():
        os.chown(top / home / "note", owner, owner)
    return top


def parse_report(text):
    return dict(line.split("=", 1) for line in text.splitlines())


def predict(docker, case, seen):
    """The report under Econode, from Docker's. Only values that Econode adds come from `seen`."""
    added = {f"${name}": seen.get(f"${name}", "missing") for name in ADDED}
    report = added | docker | {"$HOSTNAME": None, "$PWD": docker["folder"]} | case.differences
    report |= dict.fromkeys(("$USER", "$LOGNAME"), report["name"])
    return {key: value for key, value in report.items() if value is not None}
