"""`storage-node dev` in place of DynamoDB Local."""

import os
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from conftest import REGION, Running, client_of, create_table, free_ports


@pytest.fixture(autouse=True)
def only_once(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--cluster") or request.config.getoption("--endpoint"):
        pytest.skip("tested with a node of its own")


@contextmanager
def dev(folder: Path, *flags: str, host: str = "127.0.0.1") -> Iterator[str]:
    port, ops = free_ports(2)
    place = [f"--data-dir={folder / 'data'}", f"--listen={host}:{port}", f"--ops-listen=127.0.0.1:{ops}"]
    running = Running([os.environ["STATOR_STORAGE_NODE"], "dev", *place, *flags], ops, folder / "log")
    try:
        yield f"http://127.0.0.1:{port}"
    finally:
        running.stop()


def test_a_deleted_table_can_be_created_again_at_once(tmp_path: Path) -> None:
    with dev(tmp_path) as url:
        for client in [client_of(url, REGION), client_of(url, "eu-west-1")] * 10:
            client.create_table(
                TableName="again",
                KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
                AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
                BillingMode="PAY_PER_REQUEST",
            )
            client.put_item(TableName="again", Item={"pk": {"S": "a"}}, ConditionExpression="attribute_not_exists(pk)")
            client.delete_table(TableName="again")
            assert client.list_tables()["TableNames"] == []


def test_shared_db_serves_the_same_tables_in_all_regions(tmp_path: Path) -> None:
    with dev(tmp_path) as url:
        apart = create_table(client_of(url, "eu-west-1"))
    with dev(tmp_path, "--shared-db") as url:
        shared = create_table(client_of(url, "ap-south-1"))
        for region in (REGION, "eu-west-1"):
            assert client_of(url, region).list_tables()["TableNames"] == [shared]
    with dev(tmp_path) as url:
        assert client_of(url, "eu-west-1").list_tables()["TableNames"] == [apart]


def test_allow_remote_opens_the_tables_but_not_the_admin_api(tmp_path: Path) -> None:
    with pytest.raises(RuntimeError), dev(tmp_path, host="0.0.0.0"):
        pass
    assert "--allow-remote" in (tmp_path / "log").read_text()
    with dev(tmp_path, "--allow-remote", host="0.0.0.0") as url:
        create_table(client_of(url, "eu-west-1"))
        with pytest.raises(urllib.error.HTTPError, match="404"):
            urllib.request.urlopen(f"{url}/v1/cluster", timeout=10)
