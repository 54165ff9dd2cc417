"""Chooses the entries of the host's /etc that a container sees."""

import glob
import os
import stat
import time
from functools import lru_cache
from typing import NamedTuple

from econode.exec.formats.container_paths import is_system_path, is_within

_PATTERNS = """
    alternatives ld.so.cache ld.so.conf ld.so.conf.d localtime timezone locale.alias os-release
    debian_version redhat-release lsb-release mime.types magic protocols services fonts terminfo
    papersize R java java-* maven/m2.conf maven/logging octave texmf ghostscript groff ImageMagick-*
    matplotlibrc openmpi OpenCL python3 python3.* ssl/certs ssl/cert.pem ssl/openssl.cnf
    ca-certificates/extracted pki/ca-trust pki/java pki/tls/cert.pem pki/tls/certs/ca-bundle.crt
    pki/tls/certs/ca-certificates.crt pki/tls/certs/????????.[0-9]
    pki/tls/openssl.cnf pki/tls/openssl.d crypto-policies flexiblasrc flexiblasrc.d
"""
_AUTHORITIES = "/etc/pki/ca-trust"


class HostEtc(NamedTuple):
    """`files` are copied, which is faster than a mount. bubblewrap's `options` add the rest."""

    files: dict[str, bytes]
    options: list[str]


def read_host_etc() -> HostEtc:
    """Raises OSError. Containers that start within the same second share one reading."""
    return _read(int(time.monotonic()))


@lru_cache(1)
def _read(_second: int) -> HostEtc:
    etc = HostEtc({}, [])
    for path in list_public_entries():
        target = os.path.realpath(path)
        # Fedora has hundreds of links to authorities, and links are cheaper than mounts.
        if os.path.islink(path) and (is_system_path(target) or is_within(target, _AUTHORITIES)):
            etc.options.extend(("--symlink", target, path))
        elif os.path.isfile(path) and os.path.dirname(path) == "/etc":
            with open(path, "rb") as file:
                etc.files[os.path.basename(path)] = file.read()
        else:
            etc.options.extend(("--ro-bind-try", path, path))  # it may be gone by then
    return etc


def list_public_entries(root: str = "") -> list[str]:
    paths = [path for pattern in _PATTERNS.split() for path in glob.glob(f"{root}/etc/{pattern}")]
    return [x for x in paths if os.path.exists(x) and os.stat(x).st_mode & stat.S_IROTH]
