"""A browser at the wrong address of `serve` finds the console."""

import urllib.error
import urllib.request
from pathlib import Path

import pytest
from conftest import Cluster


def test_both_ports_lead_to_the_console(request: pytest.FixtureRequest, tmp_path: Path) -> None:
    if not request.config.getoption("--cluster"):
        pytest.skip("tested with --cluster")
    cluster = Cluster(tmp_path)
    request.addfinalizer(cluster.stop)
    admin = f"http://127.0.0.1:{cluster.ports[0][2]}/"
    browser = urllib.request.Request(admin, headers={"Accept": "text/html,application/xhtml+xml,*/*;q=0.8"})
    with urllib.request.urlopen(browser, timeout=10) as page:
        assert page.url == f"{admin}console/"
    with urllib.request.urlopen(admin, timeout=10) as health:
        assert health.read().startswith(b"healthy")
    with pytest.raises(urllib.error.HTTPError, match="404") as missing:
        urllib.request.urlopen(f"{cluster.url}/console/", timeout=10)
    assert b"/console/ on the admin port" in missing.value.read()
