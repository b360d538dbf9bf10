"""The demo of `stator undo`: a script ruins orders while customers pay, and one command takes the script back."""

import argparse
import datetime
import os
import pathlib
import random
import shlex
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import boto3
from harness import DevNode

TABLE = "orders"
BAD_CHANGES = "(new.total = 0 AND old.total <> 0) OR attribute_not_exists(new)"
KEYS = {"AWS_ACCESS_KEY_ID": "demo", "AWS_SECRET_ACCESS_KEY": "demo", "AWS_REGION": "us-east-1"}


class Shop:
    """The table, and a journal of the good writes that does not depend on it."""

    def __init__(self, url: str, folder: pathlib.Path, orders: int) -> None:
        self.url = url
        self.folder = folder
        self.client = boto3.client("dynamodb", "us-east-1", endpoint_url=url)
        self.journal = {
            number: {"id": {"N": str(number)}, "total": {"N": str(20 + number)}} for number in range(orders)
        }
        self.closed = threading.Event()

    def stator(self, *arguments: str) -> None:
        print(f"\n$ {shlex.join(['stator', *arguments])}")
        subprocess.run([os.environ["STATOR_CLI"], f"--endpoint={self.url}", *arguments], cwd=self.folder, check=True)

    def open(self) -> None:
        self.stator("create-table", TABLE, "id:N", "--pitr", "on")
        for item in self.journal.values():
            self.client.put_item(TableName=TABLE, Item=item)

    def set(self, number: int, name: str, value: dict[str, Any]) -> bool:
        """Returns whether the order exists."""
        key = {"id": {"N": str(number)}}
        try:
            self.client.update_item(
                TableName=TABLE,
                Key=key,
                AttributeUpdates={name: {"Value": value}},
                Expected={"id": {"Value": key["id"]}},
            )
        except self.client.exceptions.ConditionalCheckFailedException:
            return False
        return True

    def pay(self, number: int) -> None:
        if self.set(number, "status", {"S": "paid"}):
            self.journal[number]["status"] = {"S": "paid"}

    def serve_customers(self) -> None:
        while not self.closed.wait(0.01):
            self.pay(random.randrange(len(self.journal)))

    def items(self) -> dict[int, Any]:
        pages = self.client.get_paginator("scan").paginate(TableName=TABLE, ConsistentRead=True)
        return {int(item["id"]["N"]): item for page in pages for item in page["Items"]}


def show(shop: Shop) -> None:
    # The undo is given a whole second, and the table is loaded before it.
    time.sleep(1)
    began = datetime.datetime.now().astimezone().replace(microsecond=0).isoformat()
    ruined = len(shop.journal) * 10 // 11
    print(
        f"\nCustomers pay. A script sets the total of {ruined} orders to 0, and deletes {len(shop.journal) - ruined}."
    )
    for number in range(ruined):
        shop.set(number, "total", {"N": "0"})
    for number in range(ruined, len(shop.journal)):
        shop.client.delete_item(TableName=TABLE, Key={"id": {"N": str(number)}})
    shop.pay(7)
    shop.stator("history", TABLE, "7")
    shop.stator("undo", TABLE, "--from", began, "--where", BAD_CHANGES)
    shop.stator("undo", TABLE, "--from", began, "--where", BAD_CHANGES, "--apply")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--orders", type=int, default=1_100)
    orders = parser.parse_args().orders
    os.environ.pop("AWS_PROFILE", None)
    os.environ.update(KEYS)
    with (
        tempfile.TemporaryDirectory() as name,
        DevNode(pathlib.Path(name, "node")) as node,
        ThreadPoolExecutor() as pool,
    ):
        shop = Shop(node.url, pathlib.Path(name), orders)
        shop.open()
        customers = pool.submit(shop.serve_customers)
        try:
            show(shop)
        finally:
            shop.closed.set()
        customers.result()
        if shop.items() != shop.journal:
            raise SystemExit("the table differs from the journal of the good writes")
        paid = sum("status" in item for item in shop.journal.values())
        print(f"\nAll {orders} orders have their totals again. The {paid} that were paid meanwhile are still paid.")


if __name__ == "__main__":
    main()
