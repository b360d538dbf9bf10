"""Fixtures of the tests of what people use beside the API: console, command line, monitoring, packages and examples."""

import importlib.util
import os
import pathlib

import pytest

pytest.register_assert_rewrite("migrate_at_amazon", "migrate_switch")

ROOT = pathlib.Path(__file__).parents[2]

# It starts programs, and is a `conftest` like this file. So it needs a name of its own.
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
    folder = tmp_path_factory.mktemp("cache")
    port, ops, peers = conformance.free_ports(3)
    command = [os.environ["STATOR_DAX_PROXY"], "dev", f"--upstream={cluster.url}", f"--data-dir={folder / 'data'}"]
    command += [f"--listen=127.0.0.1:{port}", f"--peer-listen=127.0.0.1:{peers}", f"--ops-listen=127.0.0.1:{ops}"]
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("AWS_ACCESS_KEY_ID", conformance.ACCESS_KEY)
        environment.setenv("AWS_SECRET_ACCESS_KEY", conformance.SECRET_KEY)
        running = conformance.Running(command, ops, folder / "log")
    running.url = f"http://127.0.0.1:{port}"
    yield running
    running.stop()
