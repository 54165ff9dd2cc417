"""Runs `econode` with the programs and libraries of another Debian. It needs root."""

import os
import sys

from node.machine.installation import make_command

ROOT_VARIABLE = "BARE_DEBIAN"
# /usr/local stays only if the node's own Python, $1, is there: its programs need other libraries.
REPLACE_SYSTEM = """set -e
case $(readlink -f "$1") in /usr/local/*) mount --bind /usr/local "$0/usr/local" ;; esac
mount --bind "$0/etc/alternatives" /etc/alternatives
mount --bind "$0/var/lib" /var/lib
mount --rbind "$0/usr" /usr
exec "$@"
"""

if __name__ == "__main__":
    namespace = ["unshare", "--mount", "sh", "-c", REPLACE_SYSTEM, os.environ[ROOT_VARIABLE]]
    os.execvp("unshare", [*namespace, *make_command("node.cli"), *sys.argv[1:]])
