"""Tells the environment variables that a user sets for a program from those of the machine.

A partner has values of its own for the latter, and this machine's would be wrong there.
"""

import os
import re
from collections.abc import Mapping
from functools import cache

_MACHINE_GROUPS = (
    # The login and its shell. The time zone and the locale have their own way to a partner.
    r"_|PATH|HOME|USER|USERNAME|LOGNAME|HOST|HOSTNAME|HOSTTYPE|OSTYPE|MACHTYPE|E?UID|MAIL|TZ",
    r"SHELL|SHLVL|PWD|OLDPWD|PS[0-4]|PROMPT_COMMAND|IFS|BASH_\w+|ZSH|ZSH_\w+|ZDOTDIR|SUDO_\w+",
    r"HIST(FILE|SIZE|FILESIZE|CONTROL|TIMEFORMAT)|TMP|TEMP|TMPDIR|TEMPDIR|LANG|LANGUAGE|LC_[A-Z_]+",
    r"(XDG|SSH|GPG|DBUS|ECONODE|WSL|XPC|SYSTEMD)_\w+|WSLENV|__CF\w+|INVOCATION_ID|JOURNAL_STREAM",
    # The terminal and the desktop.
    r"TERM|TERM_\w+|TERMINFO\w*|COLORTERM|COLUMNS|LINES|(NO|FORCE)_COLOR|CLICOLOR\w*|LS_?COLORS",
    r"EDITOR|VISUAL|BROWSER|(GIT_|MAN)?PAGER|LESS(OPEN|CLOSE)?|TMUX\w*|STY|WINDOWID|XAUTHORITY",
    r"(WAYLAND_)?DISPLAY|DESKTOP_SESSION|(GNOME|KDE|GTK|VSCODE|ITERM|KITTY|JPY|PYCHARM)_\w+",
    # The network, and the service that has started the job.
    r"(?i:(https?|ftp|all|no)_proxy)|\w*SSL_(CERT_FILE|CERT_DIR|CAINFO)|\w+_CA_(BUNDLE|CERTS\w*)",
    r"CI|GITHUB_(ACTIONS|WORKSPACE|ENV|PATH|OUTPUT|STEP_SUMMARY)|GITLAB_CI|DEBIAN_FRONTEND",
    r"RUNNER_(OS|ARCH|NAME|TEMP|TOOL_CACHE)|CONTAINER_NAME|container",
    # Cores and GPUs.
    r"(OMP|MKL|OPENBLAS|NUMEXPR)_NUM_THREADS|(CUDA|NVIDIA|HIP|ROCR)_VISIBLE_DEVICES",
    # The places of installed programs, libraries and caches.
    r"(MAN|INFO|C|NODE_|MODULE|PYTHON|PKG_CONFIG_|CMAKE_PREFIX_|(DY)?LD_LIBRARY_|LIBRARY_)PATH",
    r"(JAVA|CUDA|CARGO|RUSTUP|R|GEM|PNPM|HF|TORCH|KERAS)_HOME|HF_\w+_CACHE|R_LIBS\w*|CUDA_PATH",
    r"GO(ROOT|PATH|BIN|PROXY|CACHE|MODCACHE)|VIRTUAL_ENV\w*|_CE_\w+|_?(CONDA|MAMBA)_\w+",
    r"(PIP|UV|PIXI|POETRY|PYENV|NVM|COREPACK|HOMEBREW|LMOD|ASDF|SDKMAN|DIRENV|npm)_\w+",
    # How tools report, and what they tell their own children.
    r"PYTHON(HOME|UNBUFFERED|DONTWRITEBYTECODE|STARTUP|IOENCODING|UTF8)|RUST_BACKTRACE",
    r"PYTHON(PROFILEIMPORTTIME|FAULTHANDLER|VERBOSE|PYCACHEPREFIX)",
    r"MAKE(FLAGS|LEVEL|_TERM\w+)|MFLAGS|PYTEST_(CURRENT_TEST|VERSION|XDIST_\w+)",
)
_NAME = re.compile(r"[A-Za-z_]\w*", re.ASCII)


@cache
def _compile_machine_names() -> re.Pattern[str]:
    return re.compile("|".join(_MACHINE_GROUPS))


def is_setting(name: str, variables: Mapping[str, str]) -> bool:
    """Whether a variable is set, and describes more than the machine or the login."""
    if name not in variables or not _NAME.fullmatch(name):
        return False
    if _compile_machine_names().fullmatch(name):
        return False
    # A conda package has set it, such as CC or PROJ_DATA, and does so at a partner too.
    prefix = variables.get("CONDA_PREFIX")
    return not (prefix and os.path.join(prefix, "") in variables[name])
