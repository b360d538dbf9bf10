"""Fixtures of the tests of what people use beside the API: console, command line, monitoring, packages and examples."""

import importlib.util
import os
import pathlib

import pytest
from harness import DaxProxy

pytest.register_assert_rewrite("migrate_at_amazon", "migrate_switch")

ROOT = pathlib.Path(__file__).parents[2]

# It has shared fixtures, and is a `conftest` like this file. So it needs a name of its own.
_specification = importlib.util.spec_from_file_location("conformance_fixtures", ROOT / "tests/conformance/conftest.py")
conformance = importlib.util.module_from_spec(_specification)
_specification.loader.exec_module(conformance)

# The URLs of a `storage-node dev` and of a cache in front of it, shared by all tests.
node = conformance.node
cache = conformance.cache


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Three nodes of `serve`. A test that stops one starts it again."""
    running = conformance.Cluster(tmp_path_factory.mktemp("cluster"))
    yield running
    running.stop()


@pytest.fixture(scope="module")
def cluster_cache(cluster, tmp_path_factory):
    """A cache in front of the first node of `cluster`."""
    key = {"AWS_ACCESS_KEY_ID": conformance.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": conformance.SECRET_KEY}
    with DaxProxy("dev", tmp_path_factory.mktemp("cache"), cluster.url, env=os.environ | key) as running:
        yield running
