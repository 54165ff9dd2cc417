"""What is listed of the user's own packages and settings, and of what programs load."""

import io
import json
import os
import shutil
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from econode.exec.pack.dependencies import pack_stand_ins
from econode.exec.system.installations import Installations
from econode.exec.system.listings import PartCache
from econode.exec.system.own_packages import find_libraries
from econode.exec.system.packages import SystemPackages
from econode.exec.system.parts import PartKind, SystemFolder
from econode.exec.system.reading import ListedPart
from econode.exec.system.settings import may_be_private
from tests.exec.home_system import TOKEN
from tests.exec.test_system_listing import PASSWORD, SCRIPT, list_names, md5, write

KEY = "-----BEGIN OPENSSH PRIVATE KEY-----\n" + "b3BlbnNzaC1rZXktdjEAAAAABG5vbmU" * 4 + "\n"
MAVEN_SETTINGS = "<settings><servers><server><password>plain</password></server></servers>{}"
MAVEN_SETTINGS += "</settings>"


@pytest.fixture
def home(tmp_path, monkeypatch):
    """Nothing of this machine's own installations shows."""
    monkeypatch.setenv("HOME", str(home := tmp_path / "ann"))
    monkeypatch.setattr("econode.exec.system.installations.LOCAL", bytes(tmp_path / "absent"))
    monkeypatch.setattr("econode.exec.system.installations._LOADERS_SETTINGS", ())
    monkeypatch.setattr(
        "econode.exec.system.installations._LINKING_FOLDERS", [bytes(tmp_path / "bin")]
    )
    umask = os.umask(0o022)
    for folder in (home / "project", tmp_path / "bin", tmp_path / "tools"):
        folder.mkdir(parents=True)
    yield home
    os.umask(umask)


def imitate(home, program, *folders):
    """A tool that names these folders when it is asked."""
    lines = "".join(f"echo econode-folder={home / x}\n" for x in folders)
    write(home.parent / "tools", {program: SCRIPT + lines}, 0o755)


def find(home, program, **variables):
    project = str(home / "project")
    variables = {"PATH": str(home.parent / "tools"), "HOME": str(home)} | variables
    return find_libraries([program], project, project, variables, pytest.fail)


def renew(part, root):
    cache = PartCache(part)
    return ListedPart(cache, cache.renew(SystemPackages(str(root)), lambda _: lambda _: None))


def list_sent(home, program):
    """The files that go for a tool, relative to the home directory."""
    parts = Installations({}, bytes(home / "project"), find(home, program)).list_parts()
    return {
        os.path.relpath(f"{os.fsdecode(part.top)}/{name}", home)
        for part in parts
        for name in list_names(renew(part, home))
    }


@pytest.mark.parametrize(
    ("program", "asked", "folder", "package", "beside"),
    [
        ("Rscript", "Rscript", "R/4.2", "sn/R/sn.R", ".Renviron"),
        ("julia", "julia", ".julia", "packages/A/x/src/A.jl", "servers/host/auth.toml"),
        ("julia", "julia", ".julia", "juliaup/julia-1.12/a.h", "config/startup.jl"),
        ("mvn", "", ".m2/repository", "org/a/1/a-1.pom", "../settings.xml"),
        ("mvn", "", ".m2/wrapper", "dists/a/a.jar", "../settings-security.xml"),
        ("gradle", "", ".gradle", "caches/modules-2/a/a.jar", "gradle.properties"),
        ("gradle", "", ".gradle", "wrapper/dists/a/a.jar", "init.d/mirror.gradle"),
        ("ruby", "ruby", ".gem", "gems/a-1/lib/a.rb", "credentials"),
        ("perl", "perl", "perl5/lib/perl5", "Lab/A.pm", "../../../.pause"),
        ("pdflatex", "kpsewhich", "texmf", "tex/latex/a.sty", ".netrc"),
    ],
)
def test_secrets_in_and_beside_packages_stay(home, program, asked, folder, package, beside):
    if asked:
        imitate(home, asked, folder)
    suffix = os.path.splitext(package)[1]
    planted = {f"a{suffix}.txt": TOKEN, f"token{suffix}": TOKEN, f"deploy{suffix}": KEY}
    planted |= {"a.bin": f"\0 {TOKEN} ", "a.ini": PASSWORD, ".git/config": "text"}
    planted |= dict.fromkeys(("id_ed25519", ".env", ".ssh/config", "store.p12"), "text")
    write((home / folder / package).parent, planted)
    # No search finds anything in this text, so only its place can keep it at home.
    write(home / folder, {package: "text", beside: MAVEN_SETTINGS.format("").replace("pass", "")})
    assert list_sent(home, program) == {f"{folder}/{package}"}


def test_mavens_settings_stay_when_its_repository_is_their_folder(home):
    settings = MAVEN_SETTINGS.format("<localRepository>${user.home}/.m2</localRepository>")
    write(home / ".m2", {"settings.xml": settings, "org/a/1/a-1.pom": "text"})
    assert ".m2/settings.xml" not in list_sent(home, "mvn")


def test_maven_gets_only_the_names_of_the_users_mirrors(home):
    write(home / ".m2", {"repository/org/a": "text", "settings.xml": MAVEN_SETTINGS.format("")})
    scope = SimpleNamespace(list_outside_includes=list)
    assert not list(pack_stand_ins(scope, find(home, "mvn")))
    mirror = "<id>lab</id><mirrorOf>*</mirrorOf><url>https://ann:plain@inner.example</url>"
    more = f"<mirrors><mirror>{mirror}</mirror></mirrors>"
    more += "<pluginGroups><pluginGroup>org.lab</pluginGroup></pluginGroups>"
    write(home / ".m2", {"settings.xml": MAVEN_SETTINGS.format(more)})
    (part,) = pack_stand_ins(scope, find(home, "mvn"))
    ((path, target),) = part.mounts
    assert target == b"~/.m2/settings.xml"
    texts = ElementTree.parse(part.locations[path]).getroot().itertext()
    assert list(texts) == ["true", "lab", "*", "https://mirror.invalid/", "org.lab"]
    scope.list_outside_includes = lambda: [bytes(home / ".m2")]
    assert not list(pack_stand_ins(scope, find(home, "mvn")))


def test_secrets_in_settings_stay(home):
    etc = home.parent / "etc"
    planted = {"token.conf": TOKEN, "a/deploy": KEY, "b.ini": PASSWORD, "edited.conf": TOKEN}
    planted |= {"maven/settings.xml": MAVEN_SETTINGS.format("").replace("plain", "Tr0ub4dor3x")}
    planted |= {"R/Renviron.site": f"GITHUB_PAT={TOKEN}\n", "peer.conf": "server 192.0.2.7\n"}
    absent = ("ssh/ssh_config", "pip.conf", "a/site.key", "a/.env", "shadow-", "fstab")
    write(etc, planted | dict.fromkeys((*absent, "fonts/local.conf"), "text"))
    write(etc, {"closed.conf": "text"}, 0o600)
    status = f"Conffiles:\n /etc/edited.conf {md5('as shipped')}\n"
    write(home.parent, {"var/lib/dpkg/status": status})
    listed = renew(SystemFolder(bytes(etc), PartKind.OWN_SETTINGS), home.parent)
    assert list_names(listed) == {"fonts/local.conf"}
    assert set(map(os.fsdecode, listed.summary.stayed)) == planted.keys()


@pytest.mark.parametrize("is_real", [False, True])
def test_a_projects_profile_adds_no_folder(home, monkeypatch, is_real):
    write(home, {"R/sn/DESCRIPTION": "text", "letters/a/b": "text"})
    variables = {"R_LIBS_USER": str(home / "R")}
    if is_real:
        if not (program := shutil.which("Rscript")):
            pytest.skip("this system lacks the program Rscript")
        variables["PATH"] = f"{os.path.dirname(program)}:{os.defpath}"
        profile = f".libPaths(c('{home}/letters', .libPaths()))\n"
    else:
        script = SCRIPT + "echo econode-folder=$R_LIBS_USER; [ ! -e .Rprofile ] || . ./.Rprofile\n"
        write(home.parent / "tools", {"Rscript": script}, 0o755)
        profile = f"echo econode-folder={home}/letters\n"
        write(home / "project/bin", {"Rscript": SCRIPT + profile}, 0o755)
        variables["PATH"] = f"bin:{home}/project/bin:{home.parent}/tools"
    write(home / "project", {".Rprofile": profile, ".Renviron": f"R_LIBS={home}/letters\n"})
    monkeypatch.chdir(home / "project")
    (library,) = find(home, "Rscript", **variables)
    assert [x for x in library.own if x.startswith(str(home))] == [str(home / "R")]


def install_with_conda(prefix, *names):
    write(prefix, dict.fromkeys(names, "text"))
    write(prefix, {"conda-meta/a-1-0.json": json.dumps({"files": names}, indent=2)})


def test_a_conda_library_is_offered_only_with_packages_of_the_user(home):
    install_with_conda(home / "env", "lib/R/library/base/DESCRIPTION")
    imitate(home, "Rscript", "env/lib/R/library")
    assert not find(home, "Rscript")
    write(home / "env/lib/R/library", {"sn/DESCRIPTION": "text"})
    assert [x.own for x in find(home, "Rscript")] == [[str(home / "env/lib/R/library")]]


def test_julias_depot_hides_nothing_that_conda_has_put_there(home):
    condas = [f"share/julia/{x}/a" for x in ("base", "juliac", "terminfo", "of-a-later-release")]
    install_with_conda(home / "env", *condas)
    imitate(home, "julia", "env/share/julia")
    assert not find(home, "julia")
    own = "share/julia/packages/A/x/src/A.jl"
    write(home / "env", dict.fromkeys((own, "share/julia/servers/host/auth.toml"), "text"))
    assert list_sent(home, "julia") == {f"env/{x}" for x in (own, *condas)}


@pytest.mark.parametrize("way", ["link", "LD_LIBRARY_PATH", "JAVA_HOME"])
@pytest.mark.parametrize(
    "prefix", ["tools/jdk", ".local/share/jdk", ".local", ".config", "opt", ""]
)
def test_what_is_linked_or_loaded_brings_only_a_folder_of_its_own(home, way, prefix):
    top = home / prefix
    write(top, {"bin/java": SCRIPT, "lib/libjvm.so": b"\x7fELF", "share/a": "text"}, 0o755)
    variables = {way: str(top / "lib" if way == "LD_LIBRARY_PATH" else top)}
    if way == "link":
        (home.parent / "bin/java").symlink_to(top / "bin/java")
    parts = Installations(variables, bytes(home / "project")).list_parts()
    shared = top / ("lib" if way == "LD_LIBRARY_PATH" else "bin"), PartKind.PROGRAMS
    folder, kind = (top, PartKind.INSTALLATION) if prefix.endswith("jdk") else shared
    assert [(x.top, x.kind) for x in parts] == [(bytes(folder), kind)]


@pytest.mark.parametrize(
    ("search_path", "is_shadowed"),
    [
        ("shims /usr/bin", True),
        ("shims other", True),
        ("/usr/bin shims", False),
        ("other shims /usr/bin", False),
    ],
)
def test_a_program_is_shadowed_only_if_the_path_finds_it_first(home, search_path, is_shadowed):
    name = "sh" if "/usr/bin" in search_path else "of-ann"
    write(home, dict.fromkeys((f"shims/{name}", "shims/alone", f"other/{name}"), SCRIPT), 0o755)
    variables = {"PATH": ":".join(str(home / x) for x in search_path.split())}
    found = Installations(variables, bytes(home / "project"))
    names = found.list_shadowed(bytes(home / "shims"), found.list_parts())
    assert names == [name.encode()] * is_shadowed


def test_an_installed_script_uses_its_interpreters_packages_also_from_a_shell_script(home):
    imitate(home, "ruby", ".gem")
    write(home, {".gem/gems/doc-2/doc.rb": "", "project/build.sh": "cd a && doc-tool -V\n"})
    write(home.parent / "tools", {"doc-tool": "#!/usr/bin/env ruby3.1\n"}, 0o755)
    found = [[x.is_named for x in find(home, word)] for word in ("doc-tool", "build.sh", "other")]
    assert found == [[True], [False], []]


@pytest.mark.parametrize(
    "line", ["password tiger", "bindpw tiger", "requirepass tiger", '{"api_key": "tiger"}']
)
def test_a_setting_that_names_a_password_stays(line):
    assert may_be_private(io.BytesIO(f"colour red\n{line}\n".encode()))
    assert not may_be_private(io.BytesIO(f"keystore.type=pkcs12\n# {line}\n".encode()))


def test_a_module_that_stays_counts_as_replaceable_and_a_stray_lock_hides_no_library(home):
    imitate(home, "perl", "perl5", "../usr")
    imitate(home, "Rscript", "R")
    write(home, dict.fromkeys(("perl5/HTTP/Tiny.pm", "../usr/HTTP/Tiny.pm", "R/sn/a"), ""))
    staying = ["HTTP/Tiny.pm", "HTTP/Mine.pm"]
    assert find(home, "perl")[0].list_replaceable(str(home / "perl5"), staying) == staying[:1]
    write(home, {"project/renv.lock": ""})
    assert find(home, "Rscript")
    write(home, {"project/renv/activate.R": ""})
    assert not find(home, "Rscript")


def test_an_address_with_a_password_in_mavens_records_stays(home):
    notes = {"a.lastUpdated": r"https\://ann\:Tr0ub4dor@repo/", "b.pom": "ftp://ann:Tr0ub4dor@repo"}
    write(home / ".m2/repository", notes | {"c.pom": "scm:git:ssh://git@host:ann/c"})
    assert list_sent(home, "mvn") == {".m2/repository/c.pom"}


def test_an_edited_openssl_cnf_goes_unless_it_has_a_password_of_the_owners():
    shipped = b"private_key\t= $dir/private/cakey.pem# The private key\nsecret = # disable PBM\n"
    shipped += b"challengePassword\t\t= A challenge password\nsecret = pass:insta # both sides\n"
    assert not may_be_private(io.BytesIO(shipped + b"[legacy_sect]\nactivate = 1\n"))
    for line in (b"secret = pass:instant-noodles", b"input_password = tiger"):
        assert may_be_private(io.BytesIO(shipped + line))
