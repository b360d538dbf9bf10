"""The size and the limit of item collections: nodes of their own, whose limit is 100,000 bytes."""

import pytest
from conftest import create_table
from jobs import until
from test_partitions import SMALL, World

pytestmark = pytest.mark.extended

LIMIT = "--item-collection-bytes=100000"
EXCEEDED = "ItemCollectionSizeLimitExceededException"
SIZE = {"ReturnItemCollectionMetrics": "SIZE"}


@pytest.fixture(scope="module")
def world(request, tmp_path_factory):
    running = World(request.config, tmp_path_factory.mktemp("collections"), LIMIT, "--throttling=full", *SMALL)
    yield running
    running.stop()


def local_table(client):
    schema = [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "l", "KeyType": "RANGE"}]
    index = {"IndexName": "by-l", "KeySchema": schema, "Projection": {"ProjectionType": "ALL"}}
    extra = [{"AttributeName": "l", "AttributeType": "S"}]
    return create_table(client, sort_key="S", extra=extra, LocalSecondaryIndexes=[index])


def key(pk, sk):
    return {"pk": {"S": pk}, "sk": {"S": str(sk)}}


def item(pk, sk, size=5000):
    """An item of `size` bytes. With its entry in the index it has twice as many."""
    return key(pk, sk) | {"l": {"S": "l"}, "v": {"S": "x" * (size - 7 - len(pk) - len(str(sk)))}}


def fill(client, table, pk):
    """Exactly to the limit."""
    client.batch_write_item(RequestItems={table: [{"PutRequest": {"Item": item(pk, sk)}} for sk in range(10)]})


def test_the_estimate_follows_the_collection_in_tenths_of_the_limit(world):
    client = world.client
    table = local_table(client)
    estimate = lambda metrics: metrics["SizeEstimateRangeGB"]
    for sk in range(3):
        answer = client.put_item(TableName=table, Item=item("a", sk), **SIZE)
        assert estimate(answer["ItemCollectionMetrics"]) == [sk + 1, sk + 2]
    puts = [{"PutRequest": {"Item": item(pk, 5, 2000)}} for pk in "ab"]
    answer = client.batch_write_item(RequestItems={table: puts}, **SIZE)
    assert list(map(estimate, answer["ItemCollectionMetrics"][table])) == [[3, 4], [0, 1]]
    answer = client.transact_write_items(TransactItems=[{"Delete": {"TableName": table, "Key": key("a", 0)}}], **SIZE)
    assert list(map(estimate, answer["ItemCollectionMetrics"][table])) == [[2, 3]]
    answer = client.update_item(TableName=table, Key=key("a", 1), UpdateExpression="REMOVE l", **SIZE)
    assert estimate(answer["ItemCollectionMetrics"]) == [1, 2]


def test_no_operation_grows_a_full_collection_and_all_may_shrink_it(world, refused):
    client = world.client
    table = local_table(client)
    fill(client, table, "a")
    put = {"TableName": table, "Item": key("a", "new")}
    insert = {"Statement": f"INSERT INTO \"{table}\" VALUE {{'pk': 'a', 'sk': 'new'}}"}
    grow = {"UpdateExpression": "SET w = l", "Key": key("a", 0)}
    assert refused(client.put_item, **put).code == EXCEEDED
    assert refused(client.update_item, TableName=table, **grow).code == EXCEEDED
    assert refused(client.execute_statement, **insert).code == EXCEEDED
    batch = {table: [{"PutRequest": {"Item": put["Item"]}}]}
    assert refused(client.batch_write_item, RequestItems=batch).code == EXCEEDED
    (answer,) = client.batch_execute_statement(Statements=[insert])["Responses"]
    assert answer["Error"]["Code"] == "ItemCollectionSizeLimitExceeded"
    reason = {"Code": "ItemCollectionSizeLimitExceeded", "Message": "Collection size exceeded."}
    other = {"Put": {"TableName": table, "Item": item("b", 0)}}
    with pytest.raises(client.exceptions.TransactionCanceledException) as cancelled:
        client.transact_write_items(TransactItems=[other, {"Put": put}])
    assert cancelled.value.response["CancellationReasons"] == [{"Code": "None"}, reason]
    with pytest.raises(client.exceptions.TransactionCanceledException) as cancelled:
        client.execute_transaction(TransactStatements=[insert])
    assert cancelled.value.response["CancellationReasons"] == [reason]
    assert client.scan(TableName=table, ConsistentRead=True, Select="COUNT")["Count"] == 10

    client.put_item(**other["Put"])
    client.put_item(TableName=table, Item=item("a", 0) | {"l": {"S": "m"}})
    replacement = {"Put": {"TableName": table, "Item": item("a", "x")}}
    client.transact_write_items(TransactItems=[replacement, {"Delete": {"TableName": table, "Key": key("a", 1)}}])
    client.delete_item(TableName=table, Key=key("a", 2))
    each_fits = [{"Put": {"TableName": table, "Item": item("a", sk, 3000)}} for sk in "yz"]
    assert refused(client.transact_write_items, TransactItems=each_fits).code == "TransactionCanceledException"
    client.put_item(**each_fits[0]["Put"])


def test_the_limit_holds_after_a_split_and_after_a_kill(world, refused):
    table = local_table(world.client)
    first = len(world.partitions(table))
    keys = [f"key-{number}" for number in range(2 * first + 1)]
    for pk in keys:
        fill(world.client, table, pk)
    until("a split", lambda: len(world.partitions(table)) > first)
    for pk in keys:
        assert refused(world.client.put_item, TableName=table, Item=key(pk, "new")).code == EXCEEDED
    world.kill_and_start()
    for pk in keys:
        assert refused(world.client.put_item, TableName=table, Item=key(pk, "new")).code == EXCEEDED
        world.client.delete_item(TableName=table, Key=key(pk, 0))
        world.client.put_item(TableName=table, Item=key(pk, "new"))


def test_a_collection_that_grew_without_the_limit_may_only_shrink(request, tmp_path, refused):
    world = World(request.config, tmp_path, LIMIT)
    try:
        table = local_table(world.client)
        for sk in range(5):  # more than one step of a measurement reads
            answer = world.client.put_item(TableName=table, Item=item("a", sk, 150_000), **SIZE)
        assert answer["ItemCollectionMetrics"]["SizeEstimateRangeGB"] == [150, 151]
        world.kill_and_start("--throttling=full")
        assert refused(world.client.put_item, TableName=table, Item=key("a", "new")).code == EXCEEDED
        shrink = lambda: world.client.put_item(TableName=table, Item=item("a", 0, 100), **SIZE)
        until("the whole size", lambda: shrink()["ItemCollectionMetrics"]["SizeEstimateRangeGB"] == [120, 121])
    finally:
        world.stop()
