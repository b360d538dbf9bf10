"""`stator recover --list` names the owner and the successor of each cluster in a backup store."""

import json
import pathlib
import urllib.error
import urllib.request
from typing import Any

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from cli_support import Stator, dev_node, eventually, rows

pytestmark = pytest.mark.extended


def record(url: str, origin: dict[str, Any]) -> bool:
    """Does what the operator does. The node refuses until it has written into the store."""
    request = AWSRequest(
        "POST", f"{url}/v1/backup-store/origin", {"Content-Type": "application/json"}, json.dumps(origin)
    )
    SigV4Auth(Credentials("any", "any"), "stator-admin", "us-east-1").add_auth(request)
    try:
        urllib.request.urlopen(urllib.request.Request(request.url, request.body, dict(request.headers))).close()
    except urllib.error.HTTPError as error:
        assert error.code == 503, error.read()
        return False
    return True


def test_a_store_lists_its_clusters_with_their_owners_and_successors(tmp_path: pathlib.Path) -> None:
    store = tmp_path / "store"
    store.mkdir()
    flag = f"--backup-store={store.as_uri()}"

    def live(name: str, state: str, *earlier: str) -> str:
        predecessors = [{"folder": folder, "lastMarker": 0} for folder in earlier]
        origin = {"namespace": "shop", "name": name, "lineage": "prod", "state": state, "predecessors": predecessors}
        with dev_node(tmp_path / name, flag) as url:
            eventually(lambda: record(url, origin))
            return Stator("--endpoint", url).json("status", code=None)["cluster"]["clusterId"]

    first = live("first", "Established")
    broken = live("broken", "Restoring", first)
    second = live("second", "Established", first, broken)
    with dev_node(tmp_path / "new", flag) as url:
        stator = Stator("--endpoint", url)
        _, *listed = rows(stator("recover", store.as_uri(), "--list").out)
        assert [row[:4] + row[5:] for row in listed] == [
            [f"{store.as_uri()}/{first}", "shop", "first", "prod", second],
            [f"{store.as_uri()}/{broken}", "shop", "broken", "prod", second],
            [f"{store.as_uri()}/{second}", "shop", "second", "prod", "-"],
        ]
        said = stator("recover", f"{store.as_uri()}/{first}", "--list").err
        assert "StorageCluster shop/first of the lineage prod" in said and f"Its successor: {second}" in said

        (store / second / "origin.json").write_text("{")
        listed = {row[0].rsplit("/")[-1]: row[5] for row in rows(stator("recover", store.as_uri(), "--list").out)}
        assert listed[first] == "-" and "restore is unfinished" in listed[broken] and "origin.json" in listed[second]
