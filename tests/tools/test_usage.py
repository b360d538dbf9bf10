"""Usage for each table and day, its admin route and `stator usage`."""

import datetime
import pathlib
import re
import urllib.request
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
from access_support import Caller, Json, allow, code, eventually, strings
from cli_support import Stator, rows
from figures_support import admin_of, api_of, ask, indexed_table, key, kill, query, restart, three_nodes
from harness import DevNode

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with three_nodes(tmp_path_factory.mktemp("cluster")) as nodes:
        yield nodes


def units(caller: Caller, name: str, missing: tuple[str, ...] = ()) -> tuple[float, float]:
    """Of all days, because a test may run at midnight."""
    answers: list[Json] = []

    def is_whole() -> bool:
        answers.append(ask(caller, f"/v1/usage?table={name}")[1])
        return answers[-1].get("missingNodes") == list(missing)

    eventually(is_whole)
    days = answers[-1]["days"]
    return sum(day["readUnits"] for day in days), sum(day["writeUnits"] for day in days)


def every_operation(name: str) -> list[tuple[str, str, Json]]:
    """Whether it reads or writes, the operation and its request."""
    named, large = {"TableName": name}, strings(g="g", l="l", v="x" * 5000)
    insert = {"Statement": f"INSERT INTO \"{name}\" VALUE {{'pk': ?, 'sk': '1', 'g': 'g'}}"}
    select = {"Statement": f"SELECT * FROM \"{name}\" WHERE pk = 'a' AND sk = '1'"}
    inserts = {pk: insert | {"Parameters": [{"S": pk}]} for pk in "adef"}
    transaction = {"TransactItems": [{"Put": {"Item": key("c") | large, **named}}], "ClientRequestToken": name}
    return [
        ("write", "PutItem", {"Item": key("a") | large, **named}),
        ("write", "UpdateItem", {"Key": key("a"), "UpdateExpression": "REMOVE l", **named}),
        ("write", "BatchWriteItem", {"RequestItems": {name: [{"PutRequest": {"Item": key("b") | large}}]}}),
        ("write", "TransactWriteItems", transaction),
        ("read", "TransactWriteItems", transaction),
        ("write", "ExecuteStatement", inserts["d"]),
        ("write", "BatchExecuteStatement", {"Statements": [inserts["e"], inserts["a"]]}),
        ("write", "ExecuteTransaction", {"TransactStatements": [inserts["f"]]}),
        ("read", "GetItem", {"Key": key("absent"), **named}),
        ("read", "BatchGetItem", {"RequestItems": {name: {"Keys": [key("a"), key("b")]}}}),
        ("read", "Query", query(name, "pk", "b", IndexName="by-l")),
        ("read", "Query", query(name, "g", "g", IndexName="by-g")),
        ("read", "Scan", named),
        ("read", "TransactGetItems", {"TransactItems": [{"Get": {"Key": key("a"), **named}}]}),
        ("read", "ExecuteStatement", select),
        ("read", "BatchExecuteStatement", {"Statements": [select]}),
        ("read", "ExecuteTransaction", {"TransactStatements": [select]}),
        ("write", "DeleteItem", {"Key": key("b"), **named}),
    ]


def consume(callers: list[Caller], name: str) -> tuple[float, float]:
    """Runs every operation, at each caller in turn. Gives the read and write units in the answers."""
    total: Counter[str] = Counter()
    for number, (kind, operation, request) in enumerate(every_operation(name)):
        answer = callers[number % len(callers)].must(operation, ReturnConsumedCapacity="TOTAL", **request)
        consumed = answer["ConsumedCapacity"]
        total[kind] += (consumed[0] if isinstance(consumed, list) else consumed)["CapacityUnits"]
    return total["read"], total["write"]


def fsyncs(ops: int) -> list[str]:
    with urllib.request.urlopen(f"http://127.0.0.1:{ops}/metrics") as answer:
        return re.findall(r"(?m)^\w+fsyncs_total.*", answer.read().decode())


def test_usage_equals_consumed_capacity_and_outlives_the_process(tmp_path: pathlib.Path) -> None:
    with DevNode(tmp_path / "node", "--table-size-seconds=1").killed_at_exit() as node:
        dev, stator = Caller(node.url), Stator("--endpoint", node.url)
        assert "no usage" in stator("usage").err
        name = indexed_table(dev)
        read, written = consume([dev], name)
        assert code(dev.call("PutItem", {"TableName": name, "Item": key("a"), "ConditionExpression": "pk = sk"}))
        assert units(dev, name) == (read, written)

        table = dev.new_table()
        plain = table["TableName"]
        dev.must("PutItem", TableName=table["TableArn"], Item=strings(pk="a", v="x" * 2044))
        node.stop()
        with node:
            assert (units(dev, name), units(dev, plain)) == ((read, written), (0, 2))
            eventually(lambda: stator.json("usage", plain)["days"][-1]["bytes"] == 2048)
            last = rows(stator("usage", plain).out)[-1]
            assert (last[0], last[-1]) == (plain, "2.0 KiB")
            assert (
                datetime.datetime.now(datetime.timezone.utc).date() - datetime.date.fromisoformat(last[1])
            ).days in (0, 1)

            def writes_nothing() -> bool:
                before = fsyncs(node.ops)
                units(dev, name)
                return bool(before) and fsyncs(node.ops) == before

            eventually(writes_nothing)
            dev.must("DeleteTable", TableName=plain)
            assert units(dev, plain) == (0, 2)
            assert "there is no table absent" in stator("usage", "absent", code=1).err
            assert ask(dev, "/v1/usage?days=101")[0] == 400


def test_a_caller_sees_only_the_tables_that_it_may_describe(cluster: Any) -> None:
    root = api_of(cluster, 0)
    own, other = root.new_table(), root.new_table()
    for table in (own, other):
        root.must("PutItem", TableName=table["TableName"], Item=strings(pk="a"))
    rights = allow("dynamodb:DescribeTable", own["TableArn"])
    tenant = root.new_user(rights).at(admin_of(cluster, 0).url)
    lister = root.new_user(rights, allow("dynamodb:ListTables")).at(tenant.url)
    assert units(tenant, own["TableName"]) == (0, 1)
    assert [ask(tenant, f"/v1/usage{one}")[0] for one in ("", f"?table={other['TableName']}", "?table=no")] == [403] * 3
    assert {day["table"] for day in ask(lister, "/v1/usage")[1]["days"]} == {own["TableName"]}


def test_three_nodes_count_once_through_elections_a_stop_and_a_kill(cluster: Any) -> None:
    nodes = [api_of(cluster, number) for number in range(3)]
    name = indexed_table(nodes[0])
    read, written = consume(nodes, name)
    assert [units(admin_of(cluster, number), name) for number in range(3)] == [(read, written)] * 3

    nodes[0].must("GetItem", TableName=name, Key=key("absent"))
    cluster.nodes[0].stop()
    try:
        assert units(admin_of(cluster, 1), name, ("node-0",)) == (read + 0.5, written)
    finally:
        restart(cluster, 0)
    kill(cluster, 1)
    try:
        assert units(admin_of(cluster, 0), name, ("node-1",)) == (read + 0.5, written)
    finally:
        restart(cluster, 1)
    eventually(lambda: not code(nodes[1].call("GetItem", {"TableName": name, "Key": key("absent")})))
    assert units(admin_of(cluster, 2), name) == (read + 1, written)
