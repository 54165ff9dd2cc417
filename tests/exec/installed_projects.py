"""Projects that print 42 through one dependency, which the language's own tool has installed."""

import asyncio
import hashlib
import io
import json
import os
import shutil
import subprocess
import tarfile
import threading
import zipfile
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from typing import NamedTuple

import pytest

from econode.exec.environments.conda.conda_solving import find_channel


class Installed(NamedTuple):
    """`unit` is the name by which `--include` sends the packages."""

    folder: Path
    unit: str
    command: tuple[str, ...]
    variables: dict[str, str]


def write_files(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content if isinstance(content, bytes) else content.encode())


def _make_tar(files):
    with tarfile.open(fileobj=(content := io.BytesIO()), mode="w:gz") as archive:
        for name, text in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(text)
            archive.addfile(member, io.BytesIO(text.encode()))
    return content.getvalue()


def _install(folder, command, variables):
    if not shutil.which(command[0]):
        pytest.skip(f"this system lacks the program {command[0]}")
    subprocess.run(command, cwd=folder, env=os.environ | variables, check=True)
    return variables | {"PATH": os.environ["PATH"]}


def install_with_npm(top):
    manifest = {"name": "answer", "version": "1.0.0", "bin": "cli.js"}
    files = {
        "package/package.json": json.dumps(manifest),
        "package/cli.js": "#!/usr/bin/env node\nconsole.log(42)\n"
        "require('fs').writeFileSync(`${__dirname}/cache`, 'x')\n",
    }
    study = json.dumps({"name": "study", "scripts": {"test": "answer"}})
    write_files(top, {"answer.tgz": _make_tar(files), "study/package.json": study})
    variables = {"npm_config_cache": f"{top}/npm", "npm_config_update_notifier": "false"}
    command = "npm", "install", "--offline", "--no-audit", "../answer.tgz"
    variables = _install(top / "study", command, variables)
    return Installed(top / "study", "node_modules", ("npm", "test"), variables)


def install_with_cargo(top):
    """A server on loopback stands in for crates.io, as a mirror."""
    package = '[package]\nname = "{}"\nversion = "1.0.0"\nedition = "2021"\n'
    crate = _make_tar(
        {
            "answer-1.0.0/Cargo.toml": package.format("answer"),
            "answer-1.0.0/src/lib.rs": "pub const ANSWER: u8 = 42;",
        }
    )
    entry = {"name": "answer", "vers": "1.0.0", "deps": [], "features": {}}
    entry["cksum"] = hashlib.sha256(crate).hexdigest()
    handler = partial(SimpleHTTPRequestHandler, directory=top / "mirror")
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        files = {
            "mirror/config.json": json.dumps({"dl": url + "/{crate}.crate"}),
            "mirror/an/sw/answer": json.dumps(entry),
            "mirror/answer.crate": crate,
            "cargo/credentials.toml": '[registry]\ntoken = "stays"\n',
            "cargo/config.toml": '[source.crates-io]\nreplace-with = "mirror"\n'
            f'[source.mirror]\nregistry = "sparse+{url}/"\n',
            "study/Cargo.toml": package.format("study") + '[dependencies]\nanswer = "1"\n',
            "study/src/main.rs": 'fn main() { println!("{}", answer::ANSWER); }',
        }
        write_files(top, files)
        threading.Thread(target=server.serve_forever).start()
        try:
            variables = _install(top / "study", ("cargo", "fetch"), {"CARGO_HOME": f"{top}/cargo"})
        finally:
            server.shutdown()
    return Installed(top / "study", "Cargo.lock", ("cargo", "run"), variables)


def install_with_go(top):
    module = "example.org/Lab/answer"
    with zipfile.ZipFile(content := io.BytesIO(), "w") as archive:
        archive.writestr(f"{module}@v1.0.0/go.mod", f"module {module}\n")
        archive.writestr(f"{module}@v1.0.0/answer.go", "package answer\nconst Answer = 42\n")
    stem = "proxy/example.org/!lab/answer/@v/v1.0.0"
    files = {
        f"{stem}.zip": content.getvalue(),
        f"{stem}.mod": f"module {module}\n",
        f"{stem}.info": '{"Version": "v1.0.0"}',
        "study/go.mod": f"module study\ngo 1.19\nrequire {module} v1.0.0\n",
        "study/main.go": f'package main\nimport ("fmt"; "{module}")\n'
        "func main() { fmt.Println(answer.Answer) }\n",
    }
    write_files(top, files)
    variables = {"GOPROXY": f"file://{top}/proxy", "GOSUMDB": "off", "GOPATH": f"{top}/go"}
    variables |= {"GOFLAGS": "-modcacherw", "XDG_CONFIG_HOME": f"{top}/config"}
    variables = _install(top / "study", ("go", "mod", "tidy"), variables)
    return Installed(top / "study", "go.sum", ("go", "run", "."), variables)


def install_with_go_work(top):
    project = install_with_go(top)
    (work := top / "work").mkdir()
    project.folder.rename(work / "study")
    write_files(work, {"go.work": "go 1.19\nuse (\n\t./study // the program\n)\n"})
    return Installed(work, "go.work", ("go", "run", "./study"), project.variables)


def _install_workspace(top, manager, command, files, variables):
    """Downloads the package `manager`, and has it install a workspace with one member."""
    _install(top, ("npm", "install", "--no-audit", "--prefix", top / "manager", manager), {})
    package = {"package/package.json": '{"name": "answer", "version": "1.0.0"}'}
    member = {"name": "app", "dependencies": {"answer": "file:../answer.tgz"}}
    files = files | {
        "package.json": json.dumps({"name": "study", "private": True, "workspaces": ["app"]}),
        "answer.tgz": _make_tar(package | {"package/index.js": "module.exports = 42"}),
        "app/package.json": json.dumps(member),
        "app/main.js": "console.log(require('answer'))",
    }
    write_files(top / "study", files)
    program = top / "manager/node_modules/.bin" / command[0]
    return _install(top / "study", (program, *command[1:]), variables)


def install_with_pnpm(top):
    command = "pnpm", "install", "--no-frozen-lockfile", f"--store-dir={top}/store"
    files = {"pnpm-workspace.yaml": "packages: [app]\n"}
    variables = _install_workspace(top, "pnpm@9", command, files, {})
    return Installed(top / "study", "node_modules", ("node", "app/main.js"), variables)


def install_with_yarn(top):
    variables = {"YARN_GLOBAL_FOLDER": f"{top}/berry", "YARN_ENABLE_TELEMETRY": "0"}
    command = "yarn", "install", "--no-immutable"
    variables = _install_workspace(top, "@yarnpkg/cli-dist@4", command, {}, variables)
    command = "node", "-r", "./.pnp.cjs", "app/main.js"
    return Installed(top / "study", "yarn.lock", command, variables)


async def _download_renv(prefix):
    import rattler

    records = await rattler.solve(
        [find_channel("conda-forge")],
        ["r-renv=1.0.7", "r-base=4.2"],
        virtual_packages=rattler.VirtualPackage.detect(),
    )
    renv = [record for record in records if record.name.normalized == "r-renv"]
    await rattler.install(renv, prefix, show_progress=False)


def install_with_renv(top):
    """Downloads renv, which is pure R. The project's package has the name of a secret."""
    if not shutil.which("Rscript"):
        pytest.skip("this system lacks the program Rscript")
    asyncio.run(_download_renv(top / "conda"))
    description = "Package: credentials\nVersion: 1.0\nTitle: Answer\nRepository: CRAN\n"
    package = {"DESCRIPTION": description, "NAMESPACE": "export(answer)\n"}
    package["R/answer.R"] = "answer <- function() 42\n"
    archive = _make_tar({f"credentials/{name}": text for name, text in package.items()})
    files = {
        "cran/src/contrib/credentials_1.0.tar.gz": archive,
        "cran/src/contrib/PACKAGES": "Package: credentials\nVersion: 1.0\n",
        "study/main.R": "stopifnot(!is.null(renv::project()))\ncat(credentials::answer())\n",
    }
    write_files(top, files)
    script = f"""options(repos = c(CRAN = "file://{top}/cran"))
    library(renv, lib.loc = "{top}/conda/lib/R/library")
    init(bare = TRUE, restart = FALSE); install("credentials"); snapshot(prompt = FALSE)"""
    # R puts the distribution into the library's path by default only from release 4.4.
    variables = {"R_USER_CACHE_DIR": f"{top}/cache", "RENV_PATHS_PREFIX_AUTO": "TRUE"}
    variables = _install(top / "study", ("Rscript", "-e", script), variables)
    _install(top / "study", ("sh", "-c", "git init -q && git add -A"), {})
    return Installed(top / "study", "renv/library", ("Rscript", "main.R"), variables)
