"""Decides by their names which of a project's files stay on this machine."""

import os
import re
from enum import Enum

from econode.project.file_sets import HIDDEN_STORE_FILES
from econode.text.patterns import compile_later

RESULTS_FOLDER = "econode-results"
CARGOS_NOTES = b".rustc_info.json"
"""They describe the compiler, and differ between any two machines. cargo renews them at once."""
CACHE_NAMES = frozenset(
    {b"__pycache__", b".pytest_cache", b".mypy_cache", b".ruff_cache", CARGOS_NOTES}
)
"""Tools' caches, which are neither uploaded to a seller nor downloaded from it."""
_KEY_FILE = compile_later(
    r"\.(p12|pfx|p8|ppk|jks|keystore|kdbx|env|tfstate|ovpn)$"
    r"|\.(keytab|keychain(-db)?|kdb|pkcs12|jceks|publishsettings|kubeconfig)$"
    r"|^(_?netrc|htpasswd|pgpass(\.conf)?|rclone\.conf|s3cfg|logins\.json|key[34]\.db)$"
    r"|access[-_]?keys?\.csv$|^rootkey\.csv$|\.env\.(local|dev|prod|production|staging)$"
    r"|^id_(rsa|dsa|ecdsa|ed25519)(?!.*\.pub$)|^(kaggle\.json|kubeconfig|wallet\.dat)$"
    r"|^\.env(rc)?$|^\.env[-_.](?!example|sample|template|dist)|^\.(\w+_|r)history$"
    r"|^\.(ssh|gnupg|aws|azure|gcloud|kube|docker|kaggle|netrc|pgpass|pypirc|s3cfg|boto)$"
    r"|^\.(htpasswd|renviron|my\.cnf|vault[-_](token|pass)|cdsapirc|authinfo|databrickscfg)$",
    re.IGNORECASE,
)
"""Names of files that exist to hold secrets."""
_DOUBTFUL_FILE = compile_later(
    r"\.(pem|key|gpg|token|tfvars|tfvars\.json)$|^id_(rsa|dsa|ecdsa|ed25519)|^\.npmrc$"
    r"|(^|[-_.])(secrets?|credentials?|passwords?|api[-_]?keys?|service[-_]?account)([-_.]|$)"
    r"|(^|[-_.])(key|token|cookies)\.(json|txt|pickle|pkl|sqlite|ya?ml)$",
    re.IGNORECASE,
)
"""Names that ordinary files have too, such as a certificate or `reset_password.html`."""
_BACKUP_ENDING = compile_later(
    r"([-_. ](bak|backup|bkp|old|orig|save|copy|tmp|swp|gz)\d*|[-.~]\d+| \(\d+\)|[~#])$",
    re.IGNORECASE,
)
"""The end of a backup's name, such as `.bak`, `.1` or `~`."""
_COPY_MARK = compile_later(r"^#|( \(\d+\)|( -)? copy( \d+)?)(?=\.)", re.IGNORECASE)
"""The part of a name that marks a copy, as in `key (2).json` or `key - Copy.json`."""
_EDITOR_FILE = compile_later(
    rb"\.(DS_Store|idea|vscode|ipynb_checkpoints|virtual_documents|Rproj\.user|[_#~].*|.*\.sw[a-p])"
)
_VERSION_CONTROL = {b".git", b".hg", b".svn", b".jj"}
ENVIRONMENT_NAMES = frozenset({b".venv", b"node_modules", b".tox", b".nox", b".pixi", b".direnv"})
PYTHON_MARKS = (b"pyvenv.cfg", b"conda-meta")
"""The names at the top of an environment of Python or conda."""
_ENVIRONMENT_MARKS = (*PYTHON_MARKS, b"node.key")


class Omission(Enum):
    """Why a path stays on this machine."""

    IGNORED = ".econodeignore names it"
    SECRET = "it may hold a secret"
    VERSION_CONTROL = "it is version control"
    ENVIRONMENT = "it is an environment"
    GENERATED = "it is a cache, or Econode's own"
    EDITOR = "it is an editor's"
    HIDDEN = "it is hidden"
    LINK = "it is a link that leads out of the folder"
    ENDLESS_LINK = "it is a link to a home directory, or to a folder above itself"
    OWN_OUTPUT = "this command's output goes there"
    IMAGE = "it is the image, which goes without its secrets"
    OTHER_IMAGE = "it is a container image, whose layers may hold secrets"
    SPECIAL = "it is no regular file"


def judge_name(name: bytes) -> Omission | None:
    """Why a file or folder with this name stays by default; None if it goes."""
    if name in CACHE_NAMES or name == RESULTS_FOLDER.encode() or name.startswith(b".econode"):
        return Omission.GENERATED
    if name in _VERSION_CONTROL:
        return Omission.VERSION_CONTROL
    if name in ENVIRONMENT_NAMES:
        return Omission.ENVIRONMENT
    if _EDITOR_FILE.fullmatch(name):
        return Omission.EDITOR
    if is_key_file(name) or _has_name(_DOUBTFUL_FILE, name):
        return Omission.SECRET
    if name.startswith(b".") and name not in HIDDEN_STORE_FILES:
        return Omission.HIDDEN
    return None


def is_key_file(name: bytes) -> bool:
    """Whether a name, such as `.env`, is more than a weak sign of a secret."""
    return _has_name(_KEY_FILE, name)


def _has_name(pattern: re.Pattern[str], spelled: bytes) -> bool:
    """Whether a name fits a pattern, or is that of a backup or copy of such a file."""
    name = _COPY_MARK.sub("", os.fsdecode(spelled))
    while not pattern.search(name):
        name, endings = _BACKUP_ENDING.subn("", name)
        if not endings:
            return False
    return True


def is_environment(folder: bytes) -> bool:
    """Whether a folder is a Python environment, or a node's data directory."""
    return any(os.path.exists(folder + b"/" + mark) for mark in _ENVIRONMENT_MARKS)


def is_version_control(path: bytes) -> bool:
    """Whether a file system might take any part of this path for a folder such as `.git`."""
    # Some file systems ignore case, invisible characters and final dots.
    parts = path.decode("ascii", "ignore").lower().encode().split(b"/")
    return any(part.rstrip(b". ") in _VERSION_CONTROL or part == b"git~1" for part in parts)
