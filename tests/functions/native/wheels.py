"""Writes real wheels for the tests' own package indexes."""

import zipfile
from pathlib import Path

import cloudpickle


def write_wheel(
    folder, name, version, files=None, requires=(), tag="py3-none-any", python=""
) -> Path:
    """By default the wheel holds one module, whose VERSION is its version."""
    about = f"{name}-{version}.dist-info"
    needs = "".join(f"Requires-Dist: {each}\n" for each in requires)
    needs += f"Requires-Python: {python}\n" if python else ""
    files = {
        **(files or {f"{name}.py": f"VERSION = {version!r}\n"}),
        f"{about}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{needs}",
        f"{about}/WHEEL": f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {tag}\n",
    }
    files[f"{about}/RECORD"] = "".join(f"{each},,\n" for each in [*files, f"{about}/RECORD"])
    path = folder / f"{name}-{version}-{tag}.whl"
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as wheel:
        for each, content in files.items():
            wheel.writestr(zipfile.ZipInfo(each), content, zipfile.ZIP_DEFLATED)
    return path


def write_cloudpickle(folder) -> Path:
    sources = Path(cloudpickle.__file__).parent.glob("*.py")
    files = {f"cloudpickle/{path.name}": path.read_bytes() for path in sources}
    return write_wheel(folder, "cloudpickle", cloudpickle.__version__, files)
