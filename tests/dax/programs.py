"""The fixtures of the conformance suite, renamed because this suite has a `conftest` too. They put `harness` on the path."""

import importlib.util
import pathlib

_path = pathlib.Path(__file__).parents[1] / "conformance/conftest.py"
_specification = importlib.util.spec_from_file_location("conformance_fixtures", _path)
conformance = importlib.util.module_from_spec(_specification)
_specification.loader.exec_module(conformance)
