"""The part of `cargo xtask bench sdks` for Python. `tests/src/bin/bench/sdks.rs` describes its orders."""

import itertools
import sys
import time

import botocore.session
from amazondax import AmazonDaxClient
from botocore.client import BaseClient

TABLE = "bench"
REGION = "us-east-1"
KEYS = 100
FILLING = "x" * 956


def get(client: BaseClient, number: int) -> None:
    key = {"pk": {"S": f"read-{number % KEYS}"}, "sk": {"S": "0"}}
    assert "Item" in client.get_item(TableName=TABLE, Key=key), "an item is missing"


def put(client: BaseClient, number: int) -> None:
    item = {"pk": {"S": f"written-{number % KEYS}"}, "sk": {"S": "0"}, "value": {"S": f"{number}{FILLING}"}}
    client.put_item(TableName=TABLE, Item=item)


def main() -> None:
    database, cache = sys.argv[1:]
    session = botocore.session.get_session()
    clients = {
        "database": session.create_client("dynamodb", REGION, endpoint_url=f"http://{database}"),
        "cache": session.create_client("dynamodb", REGION, endpoint_url=f"http://{cache}"),
        "dax": AmazonDaxClient(session, region_name=REGION, endpoints=[cache]),
    }
    operations = {"get": get, "put": put}
    numbers = itertools.count()
    for order in sys.stdin:
        client, operation, seconds = order.split()
        end = time.perf_counter() + float(seconds)
        latencies = []
        while (start := time.perf_counter()) < end:
            operations[operation](clients[client], next(numbers))
            latencies.append(round((time.perf_counter() - start) * 1e6))
        print("latencies", *latencies, flush=True)


if __name__ == "__main__":
    main()
