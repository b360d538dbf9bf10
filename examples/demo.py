"""Writes and reads orders through the cache with boto3, and prints each step. `cargo xtask demo` starts it.

The endpoint and the key come from the environment, as for any AWS client: AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID, ...
It reads the key attributes from the table, so it also works with an edited manifest.
"""

import argparse
import contextlib
import sys
import uuid
from typing import Any

import boto3
from botocore.client import BaseClient
from botocore.exceptions import BotoCoreError, ClientError
from demo_parts import timing

Item = dict[str, dict[str, Any]]


def main() -> None:
    parser = argparse.ArgumentParser(description="Writes and reads orders through the cache, and times a read.")
    parser.add_argument("table")
    parser.add_argument("--store", metavar="URL", help="the endpoint behind the cache, to compare with")
    parser.add_argument("--create", action="store_true", help="create the table as orders.yaml declares it")
    arguments = parser.parse_args()
    client = boto3.client("dynamodb")
    try:
        if arguments.create:
            create_orders(client, arguments.table)
        key = place_orders(client, arguments.table)
        timing.compare(client, arguments.table, key, arguments.store)
    except (BotoCoreError, ClientError, OSError, timing.WrongAnswer) as error:
        sys.exit(f"error: {error}")


def create_orders(client: BaseClient, table: str) -> None:
    """Creates the table, unless an earlier run has."""
    keys = {"customerId": "HASH", "orderId": "RANGE"}
    with contextlib.suppress(client.exceptions.ResourceInUseException):
        client.create_table(
            TableName=table,
            AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in keys],
            KeySchema=[{"AttributeName": name, "KeyType": kind} for name, kind in keys.items()],
            BillingMode="PAY_PER_REQUEST",
        )
    client.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 1})


def place_orders(client: BaseClient, table: str) -> Item:
    """Returns the key of the order that was paid."""
    description = client.describe_table(TableName=table)["Table"]
    kinds = {entry["AttributeName"]: entry["AttributeType"] for entry in description["AttributeDefinitions"]}
    names = [entry["AttributeName"] for entry in description["KeySchema"]]
    print(f"table {table} is {description['TableStatus']}; its key is {', '.join(names)}")

    customer = f"customer-{uuid.uuid4().hex[:8]}"
    orders = []
    for number in range(3):
        texts = [customer, f"order-{number}"] if len(names) == 2 else [f"{customer}-{number}"]
        key = {name: sample(kinds[name], text) for name, text in zip(names, texts, strict=True)}
        client.put_item(TableName=table, Item={**key, "status": {"S": "new"}, "total": {"N": str(10 * number + 5)}})
        orders.append(key)
    print(f"put      {len(orders)} orders of {customer}, each on disk before its answer")

    client.update_item(
        TableName=table,
        Key=orders[0],
        UpdateExpression="SET #s = :paid ADD paid_times :one",
        ExpressionAttributeNames={"#s": "status"},
        ExpressionAttributeValues={":paid": {"S": "paid"}, ":one": {"N": "1"}},
    )
    item = client.get_item(TableName=table, Key=orders[0])["Item"]
    assert item["status"] == {"S": "paid"}, item
    print("update   order-0: status is paid, read back through the cache")

    if len(names) == 2:
        found = client.query(
            TableName=table,
            KeyConditionExpression="#p = :p",
            ExpressionAttributeNames={"#p": names[0]},
            ExpressionAttributeValues={":p": orders[0][names[0]]},
        )
        assert found["Count"] == len(orders), found
        print(f"query    {customer}: {found['Count']} orders")
    return orders[0]


def sample(kind: str, text: str) -> dict[str, Any]:
    """A value for a key attribute of the given type."""
    number = str(uuid.uuid5(uuid.NAMESPACE_OID, text).int % 10**12)
    return {"S": {"S": text}, "N": {"N": number}, "B": {"B": text.encode()}}[kind]


if __name__ == "__main__":
    main()
