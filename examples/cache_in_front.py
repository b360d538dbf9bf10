"""Reads an existing table through the cache, and shows when the cache sees a write.

The application changes only its endpoint: AWS_ENDPOINT_URL names the cache. The argument names the store behind it,
where this program plays an older application that still writes to the table directly.
"""

import argparse
import sys
import time
import uuid
from typing import Any

from botocore.client import BaseClient
from common import connect, create_table

TABLE = "example-products"


def set_price(client: BaseClient, product: str, price: int) -> None:
    client.put_item(TableName=TABLE, Item={"id": {"S": product}, "price": {"N": str(price)}})


def get(client: BaseClient, product: str, consistent: bool = False) -> str:
    answer = client.get_item(TableName=TABLE, Key={"id": {"S": product}}, ConsistentRead=consistent)
    return describe(answer, [answer["Item"]] if "Item" in answer else [])


def query(client: BaseClient, product: str) -> str:
    answer = client.query(
        TableName=TABLE, KeyConditionExpression="id = :id", ExpressionAttributeValues={":id": {"S": product}}
    )
    return describe(answer, answer["Items"])


def describe(answer: dict[str, Any], items: list[dict[str, Any]]) -> str:
    served = answer["ResponseMetadata"]["HTTPHeaders"].get("x-stator-cache")
    if served is None:
        sys.exit("AWS_ENDPOINT_URL is not a cache. Start one with: dax-proxy dev --coherent --upstream STORE")
    return f"{served}, price {items[0]['price']['N']}" if items else f"{served}, no item"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("store", help="URL of the store behind the cache; in the demo http://127.0.0.1:8000")
    cache, store = connect(), connect(endpoint=parser.parse_args().store)
    create_table(store, TABLE, "id")
    product = f"product-{uuid.uuid4()}"
    set_price(store, product, 10)

    print("The table has a product with the price 10.")
    print(f"  GetItem: {get(cache, product)}")
    print(f"  GetItem: {get(cache, product)}")
    print(f"  Query: {query(cache, product)}")

    set_price(cache, product, 20)
    print("A write through the cache sets 20. It updates the cached item. With --coherent, a Query sees it too.")
    print(f"  GetItem: {get(cache, product)}")
    print(f"  Query: {query(cache, product)}")

    set_price(store, product, 30)
    print("A write past the cache sets 30. A coherent cache shows it within a second, another within five minutes.")
    time.sleep(1)
    print(f"  GetItem: {get(cache, product)}")
    print(f"  GetItem with ConsistentRead: {get(cache, product, consistent=True)}")


if __name__ == "__main__":
    main()
