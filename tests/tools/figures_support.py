"""What the tests of hot keys and usage share."""

import contextlib
import json
import pathlib
from collections.abc import Iterator
from typing import Any

from access_support import Caller, Json, eventually, strings
from conftest import conformance


def ask(caller: Caller, path: str) -> tuple[int, Json]:
    status, answer = caller.send("stator-admin", "GET", path, b"", {})
    return status, json.loads(answer)


@contextlib.contextmanager
def three_nodes(folder: pathlib.Path) -> Iterator[Any]:
    """They are killed at the end, which is quicker than stopping them."""
    cluster = conformance.Cluster(folder)
    try:
        yield cluster
    finally:
        for number in range(3):
            kill(cluster, number)


def api_of(cluster: Any, number: int) -> Caller:
    return Caller(f"http://127.0.0.1:{cluster.ports[number][0]}")


def admin_of(cluster: Any, number: int) -> Caller:
    return Caller(f"http://127.0.0.1:{cluster.ports[number][2]}")


def kill(cluster: Any, number: int) -> None:
    cluster.nodes[number].kill()


def restart(cluster: Any, number: int) -> None:
    cluster.nodes[number].start()


def key(pk: str, sk: str = "1") -> Json:
    return strings(pk=pk, sk=sk)


def indexed_table(caller: Caller, **units: Json) -> str:
    """Keys: `pk` and `sk`, and `g` and `sk` in the global index. With `table` and `index` units it is provisioned."""

    def schema(partition_key: str, sort_key: str) -> list[Json]:
        return [{"AttributeName": partition_key, "KeyType": "HASH"}, {"AttributeName": sort_key, "KeyType": "RANGE"}]

    whole = {"Projection": {"ProjectionType": "ALL"}}
    index = {"IndexName": "by-g", "KeySchema": schema("g", "sk"), "ProvisionedThroughput": units.get("index")}
    name = caller.new_table(
        KeySchema=schema("pk", "sk"),
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "g", "l")],
        GlobalSecondaryIndexes=[index | whole],
        LocalSecondaryIndexes=[{"IndexName": "by-l", "KeySchema": schema("pk", "l")} | whole],
        BillingMode="PROVISIONED" if units else "PAY_PER_REQUEST",
        ProvisionedThroughput=units.get("table"),
    )["TableName"]
    eventually(lambda: caller.must("DescribeTable", TableName=name)["Table"]["TableStatus"] == "ACTIVE")
    return name


def query(name: str, attribute: str, value: str, **more: Any) -> Json:
    condition = {"KeyConditionExpression": f"{attribute} = :v", "ExpressionAttributeValues": {":v": {"S": value}}}
    return {"TableName": name, **condition, **more}
