"""Starts the command `econode`, so that no module of the user's can shadow one that it needs.

Our packages have common names, such as `node`, and PYTHONPATH may name a project with a `node.py`
of its own. This module has a name that no project uses, and moves such folders to the end of the
search path. `python -m econode_command MODULE` does the same for another of our modules.
"""

import os
import signal
import sys


def _list_users_folders() -> list[str]:
    """The folders in PYTHONPATH, except those that hold a release of Econode."""
    named = os.environ.get("PYTHONPATH")
    folders = map(os.path.abspath, named.split(os.pathsep) if named else ())
    return [each for each in folders if not os.path.exists(os.path.join(each, "node", "cli.py"))]


def _search_users_folders_last() -> None:
    if users := [each for each in _list_users_folders() if each in sys.path]:
        others = [each for each in sys.path if each not in users]
        # An editable installation is searched only after all of sys.path, so it is named here.
        own = os.path.dirname(os.path.abspath(__file__))
        sys.path[:] = dict.fromkeys([*others, own, *users])


def main() -> None:
    """Run the command `econode`, and end the process."""
    if sys.platform == "win32":
        sys.exit(
            "econode: this command needs Linux or macOS, and this is Windows. Run `wsl --install`,"
            " and install Econode inside WSL (docs/reference/installing.md). Python programs on"
            " Windows can then use that node's models and memory."
        )
    if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        # Until `entry` sets its own handler, Ctrl-C during an import would print a traceback.
        signal.signal(signal.SIGINT, lambda number, _: os._exit(128 + number))
    _search_users_folders_last()
    from node import entry

    entry.main()


if __name__ == "__main__":
    import runpy

    _search_users_folders_last()
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
