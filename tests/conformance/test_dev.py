"""`storage-node dev` in place of DynamoDB Local."""

import urllib.error
import urllib.request
from pathlib import Path

import pytest
from conftest import REGION, client_of, create_table
from harness import DevNode


@pytest.fixture(autouse=True)
def only_once(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--cluster") or request.config.getoption("--endpoint"):
        pytest.skip("tested with a node of its own")


def test_a_deleted_table_can_be_created_again_at_once(tmp_path: Path) -> None:
    with DevNode(tmp_path) as node:
        for client in [client_of(node.url, REGION), client_of(node.url, "eu-west-1")] * 10:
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
    with DevNode(tmp_path) as node:
        apart = create_table(client_of(node.url, "eu-west-1"))
    with DevNode(tmp_path, "--shared-db") as node:
        shared = create_table(client_of(node.url, "ap-south-1"))
        for region in (REGION, "eu-west-1"):
            assert client_of(node.url, region).list_tables()["TableNames"] == [shared]
    with DevNode(tmp_path) as node:
        assert client_of(node.url, "eu-west-1").list_tables()["TableNames"] == [apart]


def test_allow_remote_opens_the_tables_but_not_the_admin_api(tmp_path: Path) -> None:
    with pytest.raises(RuntimeError), DevNode(tmp_path, host="0.0.0.0"):
        pass
    assert "--allow-remote" in (tmp_path / "log").read_text()
    with DevNode(tmp_path, "--allow-remote", host="0.0.0.0") as node:
        create_table(client_of(node.url, "eu-west-1"))
        with pytest.raises(urllib.error.HTTPError, match="404"):
            urllib.request.urlopen(f"{node.url}/v1/cluster", timeout=10)
