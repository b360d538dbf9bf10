"""What a node counts by table, under CloudWatch's names: a node of its own."""

import pytest
from botocore.exceptions import ClientError
from conftest import create_table
from test_throttling import LARGE, ONE
from test_ttl import Node, own_node, until


def test_capacity_and_items_are_counted(own_node):
    client = own_node.client
    table = "counted"
    client.create_table(
        TableName=table,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "g")],
        BillingMode="PAY_PER_REQUEST",
        GlobalSecondaryIndexes=[
            {
                "IndexName": "by-g",
                "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "KEYS_ONLY"},
            }
        ],
    )
    client.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})
    for sk in "abc":
        client.put_item(TableName=table, Item={"pk": {"S": "p"}, "sk": {"S": sk}, "g": {"S": "x"}})
    with pytest.raises(ClientError):
        client.put_item(
            TableName=table, Item={"pk": {"S": "p"}, "sk": {"S": "a"}}, ConditionExpression="attribute_not_exists(pk)"
        )
    client.get_item(TableName=table, Key={"pk": {"S": "p"}, "sk": {"S": "a"}})
    client.get_item(TableName=table, Key={"pk": {"S": "p"}, "sk": {"S": "a"}}, ConsistentRead=True)
    query = {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": {":p": {"S": "p"}}}
    assert client.query(TableName=table, **query)["Count"] == 3
    assert client.scan(TableName=table, Limit=2)["Count"] == 2
    # Three puts and the one that failed; halves of a unit are counted.
    assert own_node.metric("stator_consumed_write_capacity_units_total", table=table, index="") == 4
    assert own_node.metric("stator_consumed_write_capacity_units_total", table=table, index="by-g") == 3
    assert own_node.metric("stator_consumed_read_capacity_units_total", table=table, index="") == 0.5 + 1 + 0.5 + 0.5
    assert own_node.metric("stator_returned_item_count_total", table=table, operation="Query") == 3
    assert own_node.metric("stator_returned_item_count_total", table=table, operation="Scan") == 2
    # What is gone is forgotten, index and table.
    client.update_table(TableName=table, GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by-g"}}])
    until("without the index", lambda: not own_node.counted("stator_consumed", table=table, index="by-g"))
    assert own_node.metric("stator_consumed_write_capacity_units_total", table=table, index="") == 4
    client.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})
    client.delete_table(TableName=table)
    until("without the table", lambda: not own_node.counted("stator_", table=table))


def test_tables_and_their_limits_are_shown(own_node):
    client = own_node.client
    units = {"ReadCapacityUnits": 7, "WriteCapacityUnits": 5}
    name = create_table(client, BillingMode="PROVISIONED", ProvisionedThroughput=units)
    capped = create_table(client, OnDemandThroughput={"MaxReadRequestUnits": 40})
    until("two tables", lambda: own_node.metric("stator_tables") == 2)
    assert own_node.metric("stator_provisioned_read_capacity_units", table=name, index="") == 7
    assert own_node.metric("stator_provisioned_write_capacity_units", table=name, index="") == 5
    assert own_node.counted("stator_", table=capped) == [
        f'stator_on_demand_max_read_request_units{{table="{capped}",index=""}} 40'
    ]
    client.update_table(TableName=name, ProvisionedThroughput={**units, "WriteCapacityUnits": 9})
    until("raised", lambda: own_node.metric("stator_provisioned_write_capacity_units", table=name) == 9)
    client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})
    client.update_table(TableName=name, BillingMode="PAY_PER_REQUEST")
    until("on demand", lambda: not own_node.counted("stator_provisioned", table=name))
    client.delete_table(TableName=capped)
    until("one table", lambda: own_node.metric("stator_tables") == 1)
    assert not own_node.counted("stator_", table=capped)


def test_bytes_and_records_that_are_returned_are_counted(own_node):
    client, streams = own_node.client, own_node.streams
    name = create_table(client, StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"})
    for pk in "abc":
        client.put_item(TableName=name, Item={"pk": {"S": pk}, "x": {"S": "x" * 1000}})
    arn = client.describe_table(TableName=name)["Table"]["LatestStreamArn"]

    def read_stream():
        shards = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
        start = {"StreamArn": arn, "ShardIteratorType": "TRIM_HORIZON"}
        iterators = [streams.get_shard_iterator(ShardId=shard["ShardId"], **start) for shard in shards]
        return [streams.get_records(ShardIterator=iterator["ShardIterator"]) for iterator in iterators]

    query = {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": {":p": {"S": "a"}}}
    answers = {
        "Query": [client.query(TableName=name, **query)],
        "Scan": [client.scan(TableName=name)],
        "GetRecords": read_stream(),
    }
    for operation, pages in answers.items():
        sent = sum(int(page["ResponseMetadata"]["HTTPHeaders"]["content-length"]) for page in pages)
        assert own_node.metric("stator_returned_bytes_total", table=name, operation=operation) == sent
    assert own_node.metric("stator_returned_records_count_total", table=name) == 3
    # The stream outlives its table, and the series do not.
    client.delete_table(TableName=name)
    until("without the table", lambda: not own_node.counted("stator_", table=name))
    assert read_stream()
    assert not own_node.counted("stator_", table=name)


@pytest.fixture
def throttling_node(request, tmp_path):
    if request.config.getoption("--cluster") or request.config.getoption("--endpoint"):
        pytest.skip("reads the metrics of a node of its own")
    with Node(tmp_path, "--throttling=configured") as node:
        yield node


def test_throttles_are_counted_by_reason(throttling_node):
    node, client = throttling_node, throttling_node.client
    index = {
        "IndexName": "by-g",
        "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
        "ProvisionedThroughput": ONE,
    }
    name = create_table(
        client,
        extra=[{"AttributeName": "g", "AttributeType": "S"}],
        BillingMode="PROVISIONED",
        ProvisionedThroughput={"ReadCapacityUnits": 1, "WriteCapacityUnits": 1000},
        GlobalSecondaryIndexes=[index],
    )
    with pytest.raises(client.exceptions.ProvisionedThroughputExceededException):
        for number in range(100):
            client.put_item(TableName=name, Item={"pk": {"S": "a"}, "g": {"S": str(number)}, "x": LARGE})
    with pytest.raises(client.exceptions.ProvisionedThroughputExceededException):
        for _ in range(100):
            client.get_item(TableName=name, Key={"pk": {"S": "a"}}, ConsistentRead=True)
    series = f'stator_throttle_events_total{{table="{name}"'
    assert node.counted("stator_throttle_events") == [
        series + ',index="",reason="TableReadProvisionedThroughputExceeded"} 1',
        series + ',index="by-g",reason="IndexWriteProvisionedThroughputExceeded"} 1',
    ]
    assert node.metric("stator_read_throttle_events_total", table=name, index="") == 1
    assert node.metric("stator_write_throttle_events_total", table=name, index="by-g") == 1
    client.delete_table(TableName=name)
    until("without the table", lambda: not node.counted("stator_", table=name))
