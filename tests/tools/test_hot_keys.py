"""Contributor insights, their admin route and `stator top`."""

import re
from collections.abc import Iterator
from typing import Any

import pytest
from access_support import Caller, Json, allow, code, eventually, strings
from cli_support import Stator, dev_node, rows
from figures_support import admin_of, api_of, ask, indexed_table, key, kill, query, restart, three_nodes

pytestmark = pytest.mark.extended

THROTTLED = "ProvisionedThroughputExceededException"


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Caller]:
    with dev_node(tmp_path_factory.mktemp("hot") / "node", "--throttling=configured") as url:
        yield Caller(url)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with three_nodes(tmp_path_factory.mktemp("cluster")) as nodes:
        yield nodes


def switch(caller: Caller, name: str, action: str = "ENABLE", **more: str) -> None:
    caller.must("UpdateContributorInsights", TableName=name, ContributorInsightsAction=action, **more)


def report(caller: Caller, name: str, parameters: str = "") -> Json:
    status, answer = ask(caller, f"/v1/tables/{name}/hot-keys?minutes=30{parameters}")
    assert status == 200, answer
    return answer


def sums(answer: Json) -> dict[str, list[tuple[str, float]]]:
    """For each kind of rule, the exact sums by the values of the key."""
    assert all(one["error"] == 0 for rule in answer["rules"] for one in rule["keys"])
    return {
        rule["kind"]: [
            ("/".join(value["S"] for _, value in sorted(one["key"].items())), one["sum"]) for one in rule["keys"]
        ]
        for rule in answer["rules"]
    }


def test_every_operation_counts_its_units_for_its_key(dev: Caller) -> None:
    name = indexed_table(dev)
    dev.must("PutItem", TableName=name, Item=key("earlier"))
    switch(dev, name)
    named, strong = {"TableName": name}, {"ConsistentRead": True}
    dev.must("PutItem", Item=key("put") | strings(l="x"), **named)
    dev.must("UpdateItem", Key=key("update"), **named)
    dev.must("DeleteItem", Key=key("delete"), **named)
    assert code(dev.call("PutItem", {"Item": key("unmet"), "ConditionExpression": "attribute_exists(pk)", **named}))
    dev.must("GetItem", Key=key("get"), **named)
    dev.must("GetItem", Key=key("get", "2"), **named, **strong)
    dev.must("Query", **query(name, "pk", "query"), **strong)
    dev.must("Query", **query(name, "pk", "query", IndexName="by-l"))
    dev.must("Scan", **named)
    dev.must("BatchGetItem", RequestItems={name: {"Keys": [key("batch")]}})
    dev.must("BatchWriteItem", RequestItems={name: [{"PutRequest": {"Item": key("batch")}}]})
    dev.must("TransactGetItems", TransactItems=[{"Get": {"Key": key("transact"), **named}}])
    dev.must("TransactWriteItems", TransactItems=[{"Put": {"Item": key("transact"), **named}}])
    dev.must("ExecuteStatement", Statement=f"INSERT INTO \"{name}\" VALUE {{'pk': 'sql', 'sk': '1'}}")
    dev.must("ExecuteStatement", Statement=f"SELECT * FROM \"{name}\" WHERE pk = 'sql' AND sk = '1'", **strong)

    answer = report(dev, name, "&limit=100")
    counted = sums(answer)
    of_one_item = {"transact": 8, "put": 6, "sql": 4, "batch": 3.5, "update": 3, "delete": 3, "unmet": 3}
    assert dict(counted["PKC"]) == of_one_item | {"get": 1.5, "query": 1.5}
    assert dict(counted["SKC"]) == {f"{pk}/1": units for pk, units in of_one_item.items()} | {"get/1": 0.5, "get/2": 1}
    assert counted["PKT"] == counted["SKT"] == []
    assert sums(report(dev, name, "&limit=2"))["PKC"] == [("transact", 8), ("put", 6)]
    described = dev.must("DescribeContributorInsights", **named)["ContributorInsightsRuleList"]
    assert described == [rule["name"] for rule in answer["rules"]]
    assert re.fullmatch(rf"DynamoDBContributorInsights-PKC-{name}-\d{{13}}", described[0])

    switch(dev, name, "DISABLE")
    assert ask(dev, f"/v1/tables/{name}/hot-keys")[0] == 409
    assert "ContributorInsightsRuleList" not in dev.must("DescribeContributorInsights", **named)
    switch(dev, name)
    assert sums(report(dev, name))["PKC"] == []


def test_an_index_counts_its_own_keys_and_both_ends_of_a_move(dev: Caller) -> None:
    name = indexed_table(dev)
    switch(dev, name, IndexName="by-g")
    dev.must("PutItem", TableName=name, Item=key("a") | strings(g="old"))
    dev.must("PutItem", TableName=name, Item=key("a") | strings(g="new", v="x" * 1500))
    dev.must("Query", **query(name, "g", "new", IndexName="by-g"))
    answer = report(dev, name, "&index=by-g")
    assert answer["index"] == "by-g"
    assert sums(answer)["PKC"] == [("new", 6.5), ("old", 6)]
    assert sums(answer)["SKC"] == [("new/1", 6), ("old/1", 6)]
    asked = {"": 409, "index=by-l": 404, "index=by-g&minutes=0": 400, "index=by-g&limit=x": 400}
    assert {one: ask(dev, f"/v1/tables/{name}/hot-keys?{one}")[0] for one in asked} == asked
    assert ask(dev, "/v1/tables/absent/hot-keys")[0] == 404


def test_the_mode_for_throttled_keys_counts_refusals_only(dev: Caller) -> None:
    def throttled(operation: str, body: Json) -> int:
        return [code(dev.call(operation, body | {"TableName": name})) for _ in range(12)].count(THROTTLED)

    name = indexed_table(
        dev,
        table={"ReadCapacityUnits": 1, "WriteCapacityUnits": 1000},
        index={"ReadCapacityUnits": 1, "WriteCapacityUnits": 1},
    )
    switch(dev, name, ContributorInsightsMode="THROTTLED_KEYS")
    switch(dev, name, ContributorInsightsMode="THROTTLED_KEYS", IndexName="by-g")
    large = strings(v="x" * 390_000)
    dev.must("PutItem", TableName=name, Item=key("read") | large)
    reads = throttled("GetItem", {"Key": key("read"), "ConsistentRead": True})
    dev.must("PutItem", TableName=name, Item=key("first") | large | strings(g="first"))
    writes = throttled("PutItem", {"Item": key("written") | strings(g="full")})
    assert reads > 0 and writes > 0
    answer = report(dev, name)
    assert answer["mode"] == "THROTTLED_KEYS"
    assert {kind: dict(keys) for kind, keys in sums(answer).items()} == {
        "PKT": {"read": reads, "written": writes},
        "SKT": {"read/1": reads, "written/1": writes},
    }
    assert sums(report(dev, name, "&index=by-g")) == {"PKT": [("full", writes)], "SKT": [("full/1", writes)]}


def test_a_hot_key_stands_out_of_many_within_its_error(dev: Caller) -> None:
    name = dev.new_table()["TableName"]
    switch(dev, name)
    for batch in range(20):
        keys = [strings(pk=f"cold-{batch}-{number}") for number in range(99)] + [strings(pk="hot")]
        dev.must("BatchGetItem", RequestItems={name: {"Keys": keys, "ConsistentRead": True}})
    used, throttled = report(dev, name)["rules"]
    first = used["keys"][0]
    assert (first["key"], throttled["kind"]) == (strings(pk="hot"), "PKT")
    assert first["sum"] <= 20 <= first["sum"] + first["error"] <= 20 + 2000 / 128


def test_top_says_how_to_begin_and_prints_keys_as_text(dev: Caller) -> None:
    stator, name = Stator("--endpoint", dev.url), indexed_table(dev)
    assert f"stator update-table {name} --insights on`" in stator("top", name, code=1).err
    assert "--insights on --insights-index by-g`" in stator("top", name, "--index=by-g", code=1).err
    assert "there is no table absent" in stator("top", "absent", code=1).err
    stator("update-table", name, "--insights=on")
    stator("update-table", name, "--insights=throttled", "--insights-index=by-g")
    dev.must("PutItem", TableName=name, Item=key("\x1b[2J東京"))
    assert ["3", '{"pk":"\\u001b[2J東京"}'] in rows(stator("top", name).out)
    assert sums(stator.json("top", name))["PKC"] == [("\x1b[2J東京", 3)]
    assert stator.json("top", name, "--index=by-g")["mode"] == "THROTTLED_KEYS"
    stator("update-table", name, "--insights=off")
    stator("top", name, code=1)


def test_a_caller_sees_only_the_keys_that_it_may_read(cluster: Any) -> None:
    def seen(*statements: Json, index: str = "") -> list[str] | int:
        user = root.new_user(*statements).at(admin_of(cluster, 0).url)
        status, answer = ask(user, f"/v1/tables/{name}/hot-keys?limit=1{index}")
        return [found for keys in sums(answer).values() for found, _ in keys] if status == 200 else status

    root = api_of(cluster, 0)
    name = indexed_table(root)
    switch(root, name)
    switch(root, name, IndexName="by-g")
    for number in range(3):
        api_of(cluster, number).must("DescribeTable", TableName=name)
    root.must("PutItem", TableName=name, Item=key("mine") | strings(g="mine"))
    root.must("PutItem", TableName=name, Item=key("secret") | strings(g="secret", v="x" * 20_000))
    table = root.must("DescribeTable", TableName=name)["Table"]["TableArn"]
    insights, reads = allow("dynamodb:DescribeContributorInsights"), ["dynamodb:GetItem", "dynamodb:Query"]
    own = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["mine"]}}
    denied = {"Effect": "Deny", "Condition": {"ForAnyValue:StringEquals": {"dynamodb:LeadingKeys": ["secret"]}}}
    assert seen(insights, allow("dynamodb:Scan", table)) == ["secret", "secret/1"]
    assert seen(insights, allow(reads, Condition=own)) == ["mine", "mine/1"]
    assert seen(insights, allow(reads, Condition=own), index="&index=by-g") == ["mine", "mine/1"]
    assert seen(allow("dynamodb:*"), allow("dynamodb:*") | denied) == ["mine", "mine/1"]
    assert seen(insights, allow(reads, table), index="&index=by-g") == 403
    assert seen(insights, allow("stator-admin:*"), allow("dynamodb:PutItem")) == 403
    assert seen(allow(reads)) == 403


def test_a_report_adds_up_all_nodes_and_names_a_dead_one(cluster: Any) -> None:
    name = api_of(cluster, 0).new_table()["TableName"]
    switch(api_of(cluster, 0), name)
    for number in range(3):
        node = api_of(cluster, number)
        node.must("DescribeContributorInsights", TableName=name)
        for _ in range(10 * (number + 1)):
            node.must("GetItem", TableName=name, Key=strings(pk="hot"), ConsistentRead=True)
    answer = report(admin_of(cluster, 1), name)
    assert (sums(answer)["PKC"], answer["missingNodes"]) == ([("hot", 60)], [])
    kill(cluster, 2)
    try:
        eventually(lambda: report(admin_of(cluster, 0), name)["missingNodes"] == ["node-2"])
        done = Stator("--endpoint", cluster.url, "--admin", admin_of(cluster, 0).url)("top", name)
        assert ["30", '{"pk":"hot"}'] in rows(done.out) and "no answer from node-2" in done.err
    finally:
        restart(cluster, 2)
