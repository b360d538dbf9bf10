"""Answers have their sets sorted, in whatever order they were written and are stored."""

from collections.abc import Callable

from botocore.client import BaseClient
from conftest import REGION, Refused, client_of, create_table
from test_streams import read_until

GIVEN = {
    "ss": {"SS": ["pear", "é", "Z", "fig"]},
    "ns": {"NS": ["10", "-1", "9", "-2.5"]},
    "m": {"M": {"l": {"L": [{"N": "2"}, {"N": "1"}, {"BS": [b"\xff", b"a", b"\x00"]}]}}},
}
SORTED = {
    "ss": {"SS": ["Z", "fig", "pear", "é"]},
    "ns": {"NS": ["-2.5", "-1", "9", "10"]},
    "m": {"M": {"l": {"L": [{"N": "2"}, {"N": "1"}, {"BS": [b"\x00", b"a", b"\xff"]}]}}},
}


def test_every_answer_sorts_sets(endpoint: str, client: BaseClient, refused: Callable[..., Refused]) -> None:
    name = create_table(client, StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"})
    key = {"pk": {"S": "a"}}
    target, item = {"TableName": name, "Key": key}, key | SORTED
    client.put_item(TableName=name, Item=key | GIVEN)

    condition = {"KeyConditionExpression": "pk = :a", "ExpressionAttributeValues": {":a": key["pk"]}}
    for projection in ({}, {"ProjectionExpression": "pk, ss, ns, m"}):
        read = {"ConsistentRead": True, **projection}
        assert client.get_item(**target, **read)["Item"] == item
        # A hit in the cache. In a cluster, the replica may not have the item yet.
        assert client.get_item(**target, **projection).get("Item", item) == item
        assert client.scan(TableName=name, **read)["Items"] == [item]
        assert client.query(TableName=name, **condition, **read)["Items"] == [item]
        assert client.batch_get_item(RequestItems={name: {"Keys": [key], **read}})["Responses"][name] == [item]
        assert client.transact_get_items(TransactItems=[{"Get": target | projection}])["Responses"] == [{"Item": item}]
    assert client.execute_statement(Statement=f'SELECT * FROM "{name}"', ConsistentRead=True)["Items"] == [item]

    arn = client.describe_table(TableName=name)["Table"]["LatestStreamArn"]
    [record] = read_until(client_of(endpoint, REGION, "dynamodbstreams"), arn, 1)
    assert record["dynamodb"]["NewImage"] == item

    failing = {"ConditionExpression": "attribute_not_exists(pk)", "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
    assert refused(client.delete_item, **target, **failing).response["Item"] == item
    add = {"UpdateExpression": "ADD ss :s", "ExpressionAttributeValues": {":s": {"SS": ["apple"]}}}
    added = {"ss": {"SS": ["Z", "apple", "fig", "pear", "é"]}}
    assert client.update_item(**target, **add, ReturnValues="UPDATED_NEW")["Attributes"] == added
    assert client.delete_item(**target, ReturnValues="ALL_OLD")["Attributes"] == item | added
    client.delete_table(TableName=name)
