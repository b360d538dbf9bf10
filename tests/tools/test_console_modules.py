"""Runs the unit tests of the console's modules, which are in libs/console/tests."""

import pathlib
import subprocess

import pytest

pytestmark = pytest.mark.extended

TESTS = pathlib.Path(__file__).parents[2] / "libs/console/tests"


def test_the_modules_pass_their_unit_tests():
    files = sorted(TESTS.glob("*.test.js"))
    assert files
    done = subprocess.run(["node", "--test", *files], capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
