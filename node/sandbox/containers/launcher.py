"""A script that sets a container's resource limits, drops root, and execs bubblewrap.

Its argument is a descriptor with the node's plan. It imports little, since each start waits for it.
"""

import _signal  # type: ignore[import-not-found]
import fcntl
import marshal
import os
import resource
import sys

STAGE = "/tmp"
"""The folder in which bubblewrap finds a root node's private files, each under its index."""
TRY_OVERLAY = "--try-overlay"
"""With this argument and two folders, the script only tries to mount an overlay."""
TRY_FUSE = "--try-fuse"
"""With this argument and a folder, the script only tries to mount with FUSE."""
TRY_FILLING = "--try-filling"
"""With this argument and four folders, the script only tries to mount a writable overlay."""
TRY_LAYER = "--try-layer"
"""Likewise, for a writable overlay that is discarded after its use."""
FUSE_DEVICE = "/dev/fuse"
_CLONE_NEWNS = 0x20000
_CLONE_NEWUSER = 0x10000000
_MS_RDONLY = 1
_MS_NOSUID_NODEV = 0x2 | 0x4
_MS_KEPT = 0x2 | 0x4 | 0x8 | 0x400 | 0x800
"""nosuid, nodev, noexec, noatime and nodiratime, which have the same values in `statvfs`."""
_MS_REMOUNT = 0x20
_MS_BIND = 0x1000
_MS_REC = 0x4000
_MS_SLAVE = 0x80000
_MS_RELATIME = 0x200000
_MS_STRICTATIME = 0x1000000
_SET_NO_NEW_PRIVS = 38
_SET_FILTER = 1
_NEW_LISTENER = 8
_INSTRUCTION_BYTES = 8


def _call_libc(action: str, name: str, *arguments: bytes | int) -> None:
    import ctypes

    values = [ctypes.c_ulong(value) if isinstance(value, int) else value for value in arguments]
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*values):
        raise OSError(f"cannot {action}: {os.strerror(ctypes.get_errno())}")


def _mount(source: str, target: str, flags: int, kind: bytes = b"", options: bytes = b"") -> None:
    paths = map(os.fsencode, (source, target))
    _call_libc(f"mount {target}", "mount", *paths, kind, flags, options)


def _unshare_mounts() -> None:
    """Enter a mount namespace of this process alone. Only root needs no user namespace for it."""
    user = os.geteuid()
    group = os.getegid()
    _call_libc(
        "create a mount namespace", "unshare", _CLONE_NEWNS | (_CLONE_NEWUSER if user else 0)
    )
    if user:
        texts = {
            "setgroups": "deny",
            "uid_map": f"{user} {user} 1",
            "gid_map": f"{group} {group} 1",
        }
        for name, text in texts.items():
            with open(f"/proc/self/{name}", "wb") as file:
                file.write(text.encode())
    _mount("none", "/", _MS_REC | _MS_SLAVE)


def _overlay(source: str, empty: str) -> None:
    """Show `source` at the folder `empty`, which is also the second layer that overlayfs needs."""
    layers = [os.open(path, os.O_PATH) for path in (source, empty)]
    options = b"lowerdir=" + b":".join(b"/proc/self/fd/%d" % layer for layer in layers)
    _mount("overlay", empty, _MS_RDONLY, b"overlay", options)
    for layer in layers:
        os.close(layer)


def _fill(lower: str, upper: str, work: str, merged: str, *, more: bytes = b"") -> None:
    """Show `lower` at the folder `merged`. All changes go to `upper`."""
    layers = [os.open(path, os.O_PATH) for path in (lower, upper, work)]
    options = b"lowerdir=/proc/self/fd/%d,upperdir=/proc/self/fd/%d,workdir=/proc/self/fd/%d"
    # With `userxattr`, the kernel follows no redirection that an earlier run has left in `upper`.
    options = options % tuple(layers) + b",userxattr" + more
    _mount("overlay", merged, _MS_NOSUID_NODEV, b"overlay", options)
    for layer in layers:
        os.close(layer)


def _mount_layer(lower: str, upper: str, work: str, merged: str) -> None:
    """Without `volatile`, the overlay's end would wait until the whole disk is synced."""
    _fill(lower, upper, work, merged, more=b",volatile")


def _mount_fuse(folder: str) -> int:
    """Returns the device. It must be opened in the user namespace that owns the mount."""
    device = os.open(FUSE_DEVICE, os.O_RDWR)
    options = b"fd=%d,rootmode=40000,user_id=%d,group_id=%d,allow_other,default_permissions"
    options %= (device, os.geteuid(), os.getegid())
    _mount("econode", folder, _MS_RDONLY | _MS_NOSUID_NODEV, b"fuse", options)
    return device


def _hand_over_fuse(folder: str, channel: int) -> None:
    """Mount with FUSE, and send the node the device. The container never sees it."""
    import _socket

    device = _mount_fuse(folder)
    node = _socket.socket(fileno=channel)
    rights = _socket.SOL_SOCKET, _socket.SCM_RIGHTS, device.to_bytes(4, sys.byteorder)
    node.sendmsg([b"\0"], [rights])
    node.close()
    os.close(device)


def _protect(path: str) -> None:
    """Make a file read-only in this namespace. A user namespace must keep the mount's flags."""
    flags = os.statvfs(path).f_flag
    kept = flags & _MS_KEPT | (_MS_RELATIME if flags & os.ST_RELATIME else 0)
    if not flags & (os.ST_RELATIME | os.ST_NOATIME):
        kept |= _MS_STRICTATIME
    _mount(path, path, _MS_BIND)
    _mount("none", path, _MS_BIND | _MS_REMOUNT | _MS_RDONLY | kept)


def _stage(sources: list[str]) -> None:
    """Mount `sources` where any user reaches them."""
    opened = [os.open(source, os.O_PATH) for source in sources]
    _mount("tmpfs", STAGE, 0, b"tmpfs")
    for index, descriptor in enumerate(opened):
        source = f"/proc/self/fd/{descriptor}"
        target = f"{STAGE}/{index}"
        if os.path.isdir(source):
            os.mkdir(target)
        else:
            os.mknod(target)
        _mount(source, target, _MS_BIND | _MS_REC)
        os.close(descriptor)


def _hand_over_listener(channel: int, seccomp_call: int, bpf: bytes, fallback: bytes) -> None:
    """Install a filter that shows the node some calls, and send the node its listener.

    That fails if an engine holds the one listener that a process can have. The `fallback` then
    keeps the command on its CPUs, and the node reports its programs as unknown.
    """
    import ctypes
    import socket
    import struct

    def install(code: bytes, flags: int) -> int:
        instructions = ctypes.create_string_buffer(code)
        program = struct.pack("HP", len(code) // _INSTRUCTION_BYTES, ctypes.addressof(instructions))
        numbers = map(ctypes.c_long, (seccomp_call, _SET_FILTER, flags))
        return int(ctypes.CDLL(None).syscall(*numbers, program))

    _call_libc("give up new privileges", "prctl", _SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    if (listener := install(bpf, _NEW_LISTENER)) < 0 and install(fallback, 0):
        raise OSError("cannot filter system calls")
    with socket.socket(fileno=channel) as node:
        if listener >= 0:
            socket.send_fds(node, [b"\0"], [listener])
            os.close(listener)


def _renumber(descriptors: list[int]) -> None:
    """Pass on only `descriptors`, with the numbers from 3. A shell can name none above 9."""
    # Copy them to high numbers first, so that `dup2` overwrites none that is still needed.
    copies = [fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, 32) for descriptor in descriptors]
    for descriptor in set(descriptors) - {0, 1, 2}:
        os.close(descriptor)
    for number, descriptor in enumerate(copies, 3):
        os.dup2(descriptor, number)


def _set_limits(files_max: int, file_bytes_max: int) -> None:
    limits = {
        resource.RLIMIT_CORE: 1,  # unlike 0, this also keeps dumps from crash reporters
        resource.RLIMIT_NICE: 0,
        resource.RLIMIT_RTPRIO: 0,
        resource.RLIMIT_NOFILE: files_max,
        resource.RLIMIT_FSIZE: file_bytes_max,
    }
    for kind, value in limits.items():
        hard = resource.getrlimit(kind)[1]
        lowest = value if hard == resource.RLIM_INFINITY else min(value, hard)
        resource.setrlimit(kind, (lowest, lowest))


def _launch() -> None:
    with open(int(sys.argv[1]), "rb") as file:
        plan = marshal.load(file)
    with open("/proc/self/oom_score_adj", "wb") as score:
        score.write(b"1000")
    os.umask(0o022)
    if plan["watch"]:
        _hand_over_listener(*plan["watch"])
    # bubblewrap stays as process 1, so a command could change a file of this user by /proc/1/exe.
    program = plan["command"][0]
    is_exposed = not plan["owner"] and os.stat(program).st_uid == os.geteuid()
    if is_exposed or any(plan[key] for key in ("owner", "overlays", "fillings", "layers", "fuse")):
        _unshare_mounts()
    if plan["fuse"]:
        _hand_over_fuse(*plan["fuse"])
    if is_exposed:
        _protect(program)
    for source, empty in plan["overlays"]:
        _overlay(source, empty)
    for folders in plan["fillings"]:
        _fill(*folders)
    for folders in plan["layers"]:
        _mount_layer(*folders)
    if plan["owner"]:
        user, group = plan["owner"]
        _stage(plan["sources"])
        os.setgroups(plan["groups"])
        os.setresgid(group, group, group)
        os.setresuid(user, user, user)
    _renumber(plan["descriptors"])
    _set_limits(plan["files_max"], plan["file_bytes_max"])
    # Signals that Python or the node's parent ignore would stay ignored in the command.
    for number in _signal.valid_signals() - {_signal.SIGKILL, _signal.SIGSTOP}:
        _signal.signal(number, _signal.SIG_DFL)
    _signal.pthread_sigmask(_signal.SIG_SETMASK, ())
    os.execve(plan["command"][0], plan["command"], {})


if __name__ == "__main__":
    try:
        if sys.argv[1] == TRY_OVERLAY:
            _unshare_mounts()
            _overlay(*sys.argv[2:])
        elif sys.argv[1] == TRY_FILLING:
            _unshare_mounts()
            _fill(*sys.argv[2:])
        elif sys.argv[1] == TRY_LAYER:
            _unshare_mounts()
            _mount_layer(*sys.argv[2:])
        elif sys.argv[1] == TRY_FUSE:
            _unshare_mounts()
            _mount_fuse(sys.argv[2])
        else:
            _launch()
    except OSError as error:
        sys.exit(str(error))
