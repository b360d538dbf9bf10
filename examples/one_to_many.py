"""A customer and any number of orders, as items that share a partition key.

    customer   entry                            other attributes
    ann        order#2025-01-01T09:00:00Z#000   totalCents
    ann        order#2025-01-02T09:00:00Z#001   totalCents
    ann        profile                          name

A list of orders inside the customer's item would end at 400 KB, and each new order would cost as much as writing all of
them. Here a new order costs one write unit, and a Query reads the newest ones page by page.
"""

import uuid
from datetime import datetime, timedelta, timezone

from botocore.client import BaseClient
from common import Item, connect, create_table, put_items

TABLE = "example-customers"


def order_item(customer: str, order_id: str, placed: datetime, total_cents: int) -> Item:
    # Times in UTC and of one length sort correctly as text. The id keeps two orders of the same second apart.
    entry = f"order#{placed.astimezone(timezone.utc):%Y-%m-%dT%H:%M:%SZ}#{order_id}"
    return {"customer": {"S": customer}, "entry": {"S": entry}, "totalCents": {"N": str(total_cents)}}


def newest_orders(
    client: BaseClient, customer: str, count: int, cursor: str | None = None
) -> tuple[list[Item], str | None]:
    """Returns up to `count` orders, and the cursor for the older ones. The cursor is None at the end.

    The cursor is only a sort key. So a user who changes it still cannot read another customer's orders.
    """
    orders: list[Item] = []
    # The server may end a page before `Limit`, for instance at 1 MB. Only a missing LastEvaluatedKey means the end.
    while len(orders) < count:
        start = {"ExclusiveStartKey": {"customer": {"S": customer}, "entry": {"S": cursor}}} if cursor else {}
        page = client.query(
            TableName=TABLE,
            KeyConditionExpression="customer = :customer AND begins_with(entry, :order)",
            ExpressionAttributeValues={":customer": {"S": customer}, ":order": {"S": "order#"}},
            ScanIndexForward=False,
            Limit=count - len(orders),
            # A cache keeps the pages of other queries for minutes, and customers expect to see their new order.
            ConsistentRead=True,
            **start,
        )
        orders += page["Items"]
        if "LastEvaluatedKey" not in page:
            return orders, None
        cursor = page["LastEvaluatedKey"]["entry"]["S"]
    return orders, cursor


def customer_with_orders(client: BaseClient, customer: str) -> tuple[Item | None, list[Item]]:
    """Reads the profile and all orders with one Query, where a relational database would join two tables."""
    pages = client.get_paginator("query").paginate(
        TableName=TABLE,
        KeyConditionExpression="customer = :customer",
        ExpressionAttributeValues={":customer": {"S": customer}},
        ConsistentRead=True,
    )
    items = {item["entry"]["S"]: item for page in pages for item in page["Items"]}
    return items.pop("profile", None), list(items.values())


def main() -> None:
    client = connect()
    create_table(client, TABLE, "customer", "entry")
    customer = f"customer-{uuid.uuid4()}"
    profile = {"customer": {"S": customer}, "entry": {"S": "profile"}, "name": {"S": "Ann"}}
    first_day = datetime(2025, 1, 1, 9, tzinfo=timezone.utc)
    orders = [order_item(customer, f"{day:03}", first_day + timedelta(days=day), 500 + day) for day in range(60)]
    put_items(client, TABLE, [profile, *orders])

    cursor = None
    while True:
        page, cursor = newest_orders(client, customer, 25, cursor)
        if page:
            print(f"a page of {len(page)} orders: {page[0]['entry']['S']} back to {page[-1]['entry']['S']}")
        if cursor is None:
            break
    profile, orders = customer_with_orders(client, customer)
    print(f"one query finds {profile['name']['S']} and {len(orders)} orders")


if __name__ == "__main__":
    main()
