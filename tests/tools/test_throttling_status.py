"""The status names a table that stays at its limit, and its remedy ends the warning (invariant 13)."""

import pathlib
import uuid

import pytest
from cli_support import Stator, eventually
from figures_support import admin_of, api_of, three_nodes

pytestmark = pytest.mark.extended


def test_a_throttled_table_is_reported_until_its_remedy_is_followed(tmp_path: pathlib.Path) -> None:
    with three_nodes(tmp_path) as cluster:
        caller = api_of(cluster, 0)
        stator = Stator(f"--endpoint={caller.url}", f"--admin={admin_of(cluster, 0).url}")
        name = caller.new_table(
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PROVISIONED",
            ProvisionedThroughput={"ReadCapacityUnits": 1, "WriteCapacityUnits": 1},
        )["TableName"]

        def status_after_a_write() -> str:
            item = {"pk": {"S": uuid.uuid4().hex}, "text": {"S": "x" * 60_000}}
            caller.call("PutItem", {"TableName": name, "Item": item})
            return str(stator("status", code=None).out)

        eventually(lambda: f"writes of table {name} were throttled" in status_after_a_write())
        remedy = f"update-table {name} --capacity on-demand"
        assert f"stator {remedy}" in " ".join(status_after_a_write().split())
        stator(*remedy.split())
        eventually(lambda: "throttled" not in status_after_a_write())
