"""Valid descriptions of environments, as seeds for fuzzing."""

from econode.exec.environments.description import CondaPackage, Description
from econode.machine.environments import Lock, Package


def make_descriptions() -> list[bytes]:
    lock = Lock("3.11", "x86_64", (Package("a", "1", ("a" * 64,)),)).encode().decode()
    virtual = Description("x86_64", "/a/.venv", lock, files={"a.pth": "/a"}, scripts={"a": "#!"})
    packages = [CondaPackage("noarch/a-1-0.conda", "a" * 64)]
    conda = Description("x86_64", "/a", conda=packages, aliases=["/b"], variables={"A": "b"})
    return [virtual.encode(), conda.encode()]
