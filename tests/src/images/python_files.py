"""Prints the files of this Python, of boto3 and of the named packages as JSON: their paths in an image, and here."""

import importlib
import json
import sys
import sysconfig
from pathlib import Path

PACKAGES = ["boto3", "botocore", "dateutil", "jmespath", "s3transfer", "six", "urllib3", *sys.argv[1:]]
SERVICES = {"dynamodb", "sts"}
UNUSED = {
    "__pycache__",
    "site-packages",
    "test",
    "ensurepip",
    "idlelib",
    "lib2to3",
    "pydoc_data",
    "tkinter",
    "examples",
}
# The interpreter finds its library relative to itself.
LIBRARY = Path("/usr/local", sys.platlibdir, f"python{sys.version_info.major}.{sys.version_info.minor}")


def is_needed(path: Path) -> bool:
    match path.parts:
        case [_, "data", service, _, *_]:
            return service in SERVICES
        case [first, *_]:
            return not UNUSED & set(path.parts) and not first.startswith("config-") and "_tkinter" not in path.name
    return False


files = {"/usr/local/bin/python3": str(Path(sys.executable).resolve())}
standard = Path(sysconfig.get_path("stdlib"))
trees = [(standard, standard)]
for name in PACKAGES:
    file = Path(str(importlib.import_module(name).__file__))
    top = file.parent if file.name == "__init__.py" else file
    trees.append((top, top.parent))
for top, base in trees:
    for path in [top, *top.rglob("*")]:
        if path.is_file() and is_needed(path.relative_to(base)):
            files[str(LIBRARY / path.relative_to(base))] = str(path)
print(json.dumps(files))
