"""Decides about the owner's settings: the files in /etc that were edited or added."""

import glob
import os
import re
import socket
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import BinaryIO

from econode.exec.folders.project import SECRET_SEARCH_BYTES
from econode.exec.system.parts import PartKind, SystemFolder, make_settings_part
from econode.plain_text import to_utf8
from econode.project.filtering import Omission, judge_name
from econode.project.ignoring import IGNORE_FILE

_ALWAYS_STAYING = re.compile(
    rb"""(
        # users and their rights
        passwd | shadow | g(roup|shadow) | sub[ug]id | sudo.* | doas\.conf | shells | skel
      | login\..* | pam\..* | security | securetty | polkit-1 | sssd | aliases.* | at\..*
      | cron.* | anacrontab | selinux | apparmor.* | audit | (add|del)user\.conf | userdb
      | netgroup | [gl]\w*dm3? | .+/(ht)?passwd | .+/userlist.*
        # credentials
      | ssh | krb5.* | ldap | openldap | nslcd\.conf | letsencrypt | credstore.* | ssl/private
      | pki/(tls/private|entitlement|consumer) | dropbear | davfs2 | samba | environment.*
      | kubernetes | rancher | docker | containerd | puppet.* | salt | chef | ansible | econode
        # the machine
      | hostname | hostid | machine-.* | fstab | crypttab | mtab | mdadm.* | lvm | zfs | iscsi
      | nvme | multipath.* | adjtime | localtime | default | sysconfig | grub.* | kernel
      | initramfs-tools | dracut.* | mkinitcpio.* | modprobe\.d | modules.* | sysctl.* | udev
      | systemd | init\.d | rc\..* | cloud | wsl\.conf | motd.* | issue.* | vconsole\.conf
      | console-setup | X11/xorg\.conf.* | popularity-contest\.conf | ubuntu-advantage
      | cups | printcap | bluetooth | rsyslog.* | logrotate.* | ld\.so\.preload
        # its network, and the mirrors that it uses
      | hosts.* | host\.conf | resolv.* | nsswitch\.conf | gai\.conf | network.* | Network.*
      | netplan | netconfig | ethers | exports.* | auto\..* | dhcp.* | dnsmasq.* | bind | unbound
      | avahi | wireguard | openvpn | ipsec.* | swanctl | wpa_supplicant.* | ppp | tor | iproute2
      | ip6?tables | nftables.* | ufw | firewalld | fail2ban | chrony.* | ntp.* | mailname
      | postfix | exim4 | msmtprc | ssmtp | nginx | apache2 | httpd | caddy | haproxy | squid
      | slurm.* | snmp | vpnc | cntlm\.conf | proxychains.*
      | apt | dpkg | yum.* | dnf | zypp | pacman.* | pip\.conf | npmrc | conda | uv | wgetrc
    )(/.*)?
    | .*\.(key|pem|crt|p12|pfx|jks|keytab|gpg|pub|old|bak|orig|lock|rpm\w+|pac\w+|(dpkg|ucf)-\w+)
    """,
    re.VERBOSE,
)
"""Matches a path in /etc. No program of a job should need such a file, so it is simply absent."""
_COMMENT = re.compile(rb"(?m)^[ \t]*(#|;|%|//).*|<!--(?:[^-]|-(?!->))*+(?:-->)?")
_ADDRESS = re.compile(
    rb"""(?<![\w.])(?!127\.|0\.0\.0\.0)(\d{1,3}\.){3}\d{1,3}(?![\w.])   # of the network
      | \b([0-9a-fA-F]{1,4}:){3}[0-9a-fA-F:]                            # IPv6, or of a card
      | \b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b                   # of a disk
      | \w@[A-Za-z][\w-]{0,62}\.[A-Za-z]                                # of a person
    """,
    re.VERBOSE,
)
_CREDENTIAL = re.compile(
    rb"(pass(word|wd|phrase)?|pw|secret|token|community|(api|access|auth|private)_?key)"
    rb"[\"']?[ \t:=>]+\S",
    re.IGNORECASE,
)
"""Services spell their passwords in more ways than a project's search knows."""
_OPENSSLS_SAMPLES = re.compile(
    rb"(?m)^(private_key\s+= \$dir/private/cakey\.pem|challengePassword\s+= A challenge password"
    rb"|secret =( pass:insta| \$insta::secret)?) ?(#.*)?$"
)
"""Every openssl.cnf has these lines, and most programs open that file."""
_HOST_NAME_CHARS_MIN = 4


def choose_settings(project: bytes, has_consent: bool) -> SystemFolder:
    """/etc as it goes for a project, with or without the owner's settings. Raises OSError."""
    # A project may have a folder `etc` of its own, which its lines then mean.
    lines = (x for x in _read_lines(project) if not glob.glob(x[1:], root_dir=project))
    absent = [line.removeprefix(b"/etc/") for line in lines if line.startswith(b"/etc/")]
    # A project may be a stranger's, so only the user's own file can send more.
    own_lines = _read_lines(os.path.expanduser(b"~"))
    forced = [line.removeprefix(b"!/etc/") for line in own_lines if line.startswith(b"!/etc/")]
    return make_settings_part()._replace(
        kind=PartKind.OWN_SETTINGS if has_consent else PartKind.SETTINGS,
        absent=tuple(absent),
        forced=tuple(forced),
    )


def _read_lines(folder: bytes) -> list[bytes]:
    """The lines about /etc in a folder's ignore file."""
    path = os.path.join(folder, os.fsencode(IGNORE_FILE))
    with suppress(FileNotFoundError), open(path, "rb") as file:
        lines = map(bytes.strip, to_utf8(file.read()).splitlines())
        return [line for line in lines if line.startswith((b"/etc/", b"!/etc/"))]
    return []


def is_absent(part: SystemFolder, path: bytes) -> bool:
    """Whether a run does without one of the owner's settings, and is not ended for opening it."""
    if any(fnmatchcase(path + b"/", x.rstrip(b"/") + b"/*") for x in part.absent):
        return True
    private = (Omission.SECRET, Omission.HIDDEN, Omission.EDITOR, Omission.GENERATED)
    has_private_name = any(judge_name(name) in private for name in path.split(b"/"))
    return has_private_name or path.endswith(b"-") or bool(_ALWAYS_STAYING.fullmatch(path))


def may_be_private(file: BinaryIO) -> bool:
    """Whether a setting names a password, this machine or an address, or cannot be searched."""
    file.seek(0)
    content = file.read(SECRET_SEARCH_BYTES + 1)
    if len(content) > SECRET_SEARCH_BYTES or b"\0" in content:
        return True
    text = _OPENSSLS_SAMPLES.sub(b"", _COMMENT.sub(b"", content))
    name = os.fsencode(socket.gethostname().partition(".")[0])
    is_telling = len(name) >= _HOST_NAME_CHARS_MIN and name != b"localhost"
    has_name = is_telling and re.search(rb"(?<![\w/.-])%b(?![\w/-])" % re.escape(name), text)
    return bool(has_name or _ADDRESS.search(text) or _CREDENTIAL.search(text))
