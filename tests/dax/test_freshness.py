"""Fresh queries, TTL attributes and `dax-proxy invalidate`, in front of a real store."""

import json
import os
import pathlib
import subprocess
import time
from collections.abc import Iterator
from typing import Any

import pytest
from botocore.client import BaseClient
from caches import Cache, outcome, until
from programs import conformance

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module", params=[[], ["--coherent"]], ids=["plain", "coherent"])
def fresh(request: pytest.FixtureRequest, node: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cache]:
    with Cache(tmp_path_factory.mktemp("fresh"), node, "--fresh-queries", *request.param) as cache:
        yield cache


def query(cache: Cache, table: str, attribute: str, value: str, **index: str) -> tuple[int, str]:
    condition = {"KeyConditionExpression": f"{attribute} = :v", "ExpressionAttributeValues": {":v": {"S": value}}}
    answer = cache.client.query(TableName=table, **condition, **index)
    return answer["Count"], outcome(answer)


def index(name: str, partition_key: str, sort_key: str) -> dict[str, Any]:
    schema = [{"AttributeName": partition_key, "KeyType": "HASH"}, {"AttributeName": sort_key, "KeyType": "RANGE"}]
    return {"IndexName": name, "KeySchema": schema, "Projection": {"ProjectionType": "ALL"}}


def test_a_query_sees_each_write_and_other_partition_keys_keep_their_pages(fresh: Cache, direct: BaseClient) -> None:
    table = conformance.create_table(
        direct,
        sort_key="S",
        extra=[{"AttributeName": "x", "AttributeType": "S"}],
        LocalSecondaryIndexes=[index("local", "pk", "x")],
        GlobalSecondaryIndexes=[index("same_key", "pk", "x"), index("other_key", "x", "sk")],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
    )
    others = []
    for count in range(1, 21):
        fresh.client.put_item(TableName=table, Item={"pk": {"S": "a"}, "sk": {"S": str(count)}, "x": {"S": "x"}})
        assert query(fresh, table, "pk", "a")[0] == count
        assert query(fresh, table, "pk", "a", IndexName="local")[0] == count
        query(fresh, table, "pk", "a", IndexName="same_key")
        query(fresh, table, "x", "x", IndexName="other_key")
        others.append(query(fresh, table, "pk", "b")[1])
        time.sleep(0.1)
    # A coherent cache drops the table once when it opens the stream, and suspends hits while the store is slow.
    assert others.count("hit") >= (12 if "--coherent" in fresh.command else 19), others
    until("a global index", lambda: query(fresh, table, "pk", "a", IndexName="same_key") == (20, "hit"))
    until("another one", lambda: query(fresh, table, "x", "x", IndexName="other_key") == (20, "hit"))


def test_an_item_that_its_ttl_has_deleted_is_not_served(node: str, direct: BaseClient, tmp_path: pathlib.Path) -> None:
    table, key = conformance.create_table(direct), {"pk": {"S": "a"}}
    direct.update_time_to_live(TableName=table, TimeToLiveSpecification={"Enabled": True, "AttributeName": "until"})
    with Cache(tmp_path, node) as cache:
        cache.client.put_item(TableName=table, Item={**key, "until": {"N": str(int(time.time()))}})
        # The store's own sweep would take longer.
        direct.delete_item(TableName=table, Key=key)
        until("the end of the entry", lambda: "Item" not in cache.client.get_item(TableName=table, Key=key))


def invalidate(url: str, table: str, *flags: str) -> subprocess.CompletedProcess[str]:
    command = [os.environ["STATOR_DAX_PROXY"], "invalidate", "--cluster", url, "--table", table, *flags]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_a_command_invalidates_an_item_or_a_table(node: str, direct: BaseClient, tmp_path: pathlib.Path) -> None:
    table, keys = conformance.create_table(direct), [{"pk": {"S": name}} for name in "ab"]
    with Cache(tmp_path, node) as cache:

        def outcomes() -> list[str]:
            items = [cache.client.get_item(TableName=table, Key=key) for key in keys]
            return [outcome(answer) for answer in [*items, cache.client.scan(TableName=table)]]

        outcomes()
        assert invalidate(cache.url, table, "--key", json.dumps(keys[0])).returncode == 0
        assert outcomes() == ["miss", "hit", "hit"]
        assert invalidate(cache.url, table).returncode == 0
        assert outcomes() == ["miss"] * 3
        for url, arguments, cause in [
            (cache.url, ["missing"], "not found"),
            (cache.url, [table, "--key", '{"id":{"S":"a"}}'], "does not match the schema"),
            (cache.url, [table, "--key", "null"], "must be DynamoDB JSON"),
            (cache.url, [table, "--key", '{"pk":"a"}'], 'must be DynamoDB JSON, such as {"id":{"S":"7"}}'),
            (node, [table], "nothing was invalidated"),
        ]:
            refused = invalidate(url, *arguments)
            assert refused.returncode != 0 and cause in refused.stderr, refused.stderr
        assert outcomes() == ["hit"] * 3
