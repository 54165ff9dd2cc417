"""Takes this process's arguments out of what `ps` shows to every user of the machine.

Any argument may be a secret: an invitation, the value of `--env`, a hook's URL, or a word of the
command that `exec` runs. So only the verb and the home remain, by which an owner tells nodes apart.
So does the path of Python: by it, install.sh sees that a release is in use, and keeps it.
"""

import os
import sys

_SPARES_ENVIRONMENT = "SPT_NOENV"
"""Without this variable, the library also blanks /proc/PID/environ, which only the owner reads."""


def hide_arguments(arguments: list[str]) -> None:
    """`arguments` are those after `econode`. `sys.argv` keeps them."""
    shown = arguments[:1]
    own = arguments[: arguments.index("--")] if "--" in arguments else arguments
    if "--home" in own[1:]:
        shown += own[own.index("--home") :][:2]
    if shown == arguments:
        return
    import setproctitle

    name = setproctitle.getthreadtitle()
    os.environ[_SPARES_ENVIRONMENT] = "1"
    title = " ".join([sys.orig_argv[0], "econode", *shown])
    setproctitle.setproctitle(title.encode(errors="replace").decode())  # it takes only valid UTF-8
    del os.environ[_SPARES_ENVIRONMENT]
    setproctitle.setthreadtitle(name)  # `killall econode` goes by this name
