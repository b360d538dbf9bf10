"""Three coherent cache nodes that elect their primary through the store, whose first address refuses connections."""

import contextlib
import itertools
import json
import pathlib
import signal
import time
from collections.abc import Iterator

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError
from caches import Cache, outcome, until
from harness import free_address
from nodes import NODES, over_json
from programs import conformance
from test_freshness import invalidate

pytestmark = pytest.mark.extended

LEASES = "cache-leases"
KEY = {"pk": {"S": "a"}}
MARK_SECONDS = 1


@pytest.fixture(scope="module")
def caches(node: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Cache]]:
    folder: pathlib.Path = tmp_path_factory.mktemp("lease-table")
    peers = {name: free_address() for name in NODES}
    shared = ["--coherent", "--lease-table", LEASES, "--peers", ",".join(f"{name}={at}" for name, at in peers.items())]
    shared.append("--lame-duck-millis=0")
    upstreams = f"http://{free_address()},{node}"
    started = [
        Cache(folder, upstreams, *shared, "--node-name", name, "--peer-listen", at, name=name)
        for name, at in peers.items()
    ]
    with contextlib.ExitStack() as stack:
        for cache in started:
            stack.push(cache.spawn())
        for cache in started:
            cache.wait_until_ready()
            cache.client = over_json(cache.url, attempts=5)
        yield started


def primary_of(caches: list[Cache]) -> Cache:
    """Waits until all these nodes serve hits."""
    until("hits", lambda: all(cache.metric("cluster_serves_hits") for cache in caches))
    until("a primary", lambda: any(cache.metric("cluster_primary") for cache in caches))
    return max(caches, key=lambda cache: cache.metric("cluster_primary"))


def wait_for_vouchers(direct: BaseClient) -> None:
    def both_vouch() -> bool:
        item = direct.get_item(TableName=LEASES, Key={"pk": {"S": "cache"}}, ConsistentRead=True)["Item"]
        record = json.loads(item["record"]["S"])
        return len(record["vouchers"]) == 2

    until("two vouchers", both_vouch)


def values(caches: list[Cache], table: str) -> list[tuple[str, str]]:
    answers = [cache.client.get_item(TableName=table, Key=KEY) for cache in caches]
    return [(answer["Item"]["v"]["S"], outcome(answer)) for answer in answers]


def test_clients_cannot_write_the_lease_through_the_cache(caches: list[Cache]) -> None:
    client = primary_of(caches).client
    arn = client.describe_table(TableName=LEASES)["Table"]["TableArn"]
    for operation, request in [
        (client.put_item, {"TableName": LEASES, "Item": KEY}),
        (client.delete_item, {"TableName": arn, "Key": KEY}),
        (client.batch_write_item, {"RequestItems": {LEASES: [{"DeleteRequest": {"Key": KEY}}]}}),
        (client.transact_write_items, {"TransactItems": [{"Delete": {"TableName": LEASES, "Key": KEY}}]}),
        (client.execute_statement, {"Statement": f"DELETE FROM \"{LEASES}\" WHERE pk = 'a'"}),
        (client.execute_statement, {"Statement": f'TRUNCATE "{LEASES}"'}),
        (client.delete_table, {"TableName": LEASES}),
    ]:
        with pytest.raises(ClientError, match="holds the lease"):
            operation(**request)


def test_an_invalidation_reaches_every_node(caches: list[Cache], direct: BaseClient) -> None:
    primary, table = primary_of(caches), conformance.create_table(direct)
    replica = next(cache for cache in caches if cache is not primary)
    primary.client.put_item(TableName=table, Item={**KEY, "v": {"S": "1"}})
    for flags, cache in itertools.product([["--key", '{"pk":{"S":"a"}}'], []], caches):
        until("hits", lambda: values(caches, table) == [("1", "hit")] * 3)
        assert invalidate(replica.url, table, *flags).returncode == 0
        assert values([cache], table) == [("1", "miss")]


def test_entries_outlive_a_rolling_restart_and_a_killed_primary(caches: list[Cache], direct: BaseClient) -> None:
    index = {"IndexName": "by-v", "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}]}
    indexes = [index | {"Projection": {"ProjectionType": "ALL"}}]
    attribute = {"AttributeName": "v", "AttributeType": "S"}
    table = conformance.create_table(direct, extra=[attribute], GlobalSecondaryIndexes=indexes)
    primary = primary_of(caches)

    def pages(value: str) -> list[tuple[int, str]]:
        condition = {"KeyConditionExpression": "v = :v", "ExpressionAttributeValues": {":v": {"S": value}}}
        answers = [cache.client.query(TableName=table, IndexName="by-v", **condition) for cache in caches]
        return [(answer["Count"], outcome(answer)) for answer in answers]

    def batches() -> list[str]:
        return [outcome(cache.client.batch_get_item(RequestItems={table: {"Keys": keys}})) for cache in caches]

    direct.put_item(TableName=table, Item={**KEY, "v": {"S": "0"}})
    values(caches, table)
    direct.put_item(TableName=table, Item={**KEY, "v": {"S": "1"}})
    until("a change past the cache", lambda: values(caches, table) == [("1", "hit")] * 3)
    until("an index page", lambda: pages("2") == [(0, "hit")] * 3)
    keys = [{"pk": {"S": str(number)}} for number in range(25)]
    primary.client.batch_write_item(RequestItems={table: [{"PutRequest": {"Item": key}} for key in keys]})
    # A new primary drops the entries that have changed after its position in the feed, which is at most a mark old.
    time.sleep(MARK_SECONDS)
    # For two seconds after the invalidation of a table, as in the last test, a replica stores no write.
    until("the batch on every node", lambda: batches() == ["hit"] * 3)

    for cache, how in [*((cache, signal.SIGTERM) for cache in caches), (None, signal.SIGKILL)]:
        wait_for_vouchers(direct)
        stopped = cache or primary_of(caches)
        stopped.end(how)
        primary_of([other for other in caches if other is not stopped])
        stopped.start()
        until("hits of the table", lambda: values(caches, table) == [("1", "hit")] * 3)
    assert batches() == ["hit"] * 3
    assert pages("2") == [(0, "hit")] * 3
    direct.put_item(TableName=table, Item={**KEY, "v": {"S": "2"}})
    until("a change after the restarts", lambda: values(caches, table) == [("2", "hit")] * 3)
    until("a change of the index", lambda: pages("2") == [(1, "hit")] * 3)
