"""Endpoints, writers with a journal, and processes of `stator migrate`."""

import contextlib
import dataclasses
import json
import pathlib
import random
import signal
import subprocess
import sys
import threading
import time
import urllib.request
import uuid
from collections.abc import Callable, Iterator
from typing import Any

import boto3
from amazon import Amazon, amazon_before
from amazon_stream import Shape
from botocore.config import Config
from cli_support import DEADLINE_SECONDS, Stator, eventually
from conftest import conformance
from harness import free_ports

Json = dict[str, Any]
ITEMS = 60
# A worker reads hundreds of empty pages from Amazon's stand-in, which shares one Python process with all scenarios.
WORKER_SECONDS = 240


class Endpoint:
    def __init__(self, url: str) -> None:
        self.url = url
        self.client = boto3.client(
            "dynamodb",
            conformance.REGION,
            endpoint_url=url,
            aws_access_key_id=conformance.ACCESS_KEY,
            aws_secret_access_key=conformance.SECRET_KEY,
            config=Config(max_pool_connections=32),
        )

    def create(self, name: str, view: str | None = "NEW_IMAGE", **members: Any) -> None:
        request = {
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        }
        stream = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": view}} if view else {}
        self.client.create_table(TableName=name, **request | stream | members)

    def delete(self, name: str) -> None:
        self.client.delete_table(TableName=name)
        self.client.get_waiter("table_not_exists").wait(TableName=name, WaiterConfig={"Delay": 1, "MaxAttempts": 90})

    def describe(self, name: str) -> Json:
        return self.client.describe_table(TableName=name)["Table"]

    def enable_stream(self, name: str, view: str = "NEW_IMAGE") -> str:
        """Returns its ARN."""
        self.client.update_table(TableName=name, StreamSpecification={"StreamEnabled": True, "StreamViewType": view})
        eventually(lambda: self.describe(name)["TableStatus"] == "ACTIVE")
        return self.describe(name)["LatestStreamArn"]

    def ttl(self, name: str) -> Json:
        return self.client.describe_time_to_live(TableName=name)["TimeToLiveDescription"]

    def items(self, name: str) -> Json:
        pages = self.client.get_paginator("scan").paginate(TableName=name, ConsistentRead=True)
        return {item["id"]["S"]: item for page in pages for item in page["Items"]}


@contextlib.contextmanager
def moto_server(log: pathlib.Path) -> Iterator[str]:
    [port] = free_ports(1)
    program = pathlib.Path(__file__).with_name("serve_moto.py")
    command = [sys.executable, str(program), "-H", "127.0.0.1", "-p", str(port)]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            eventually(lambda: "Running on" in log.read_text())
            yield f"http://127.0.0.1:{port}"
        finally:
            process.kill()


def item(key: str, version: int) -> Json:
    return {
        "id": {"S": key},
        "version": {"N": str(version)},
        "group": {"S": 'ü"\\\n'},
        "nested": {"M": {"set": {"SS": ["a", "b"]}, "list": {"L": [{"NULL": True}, {"B": b"\0\xff"}]}}},
        "padding": {"S": "x" * 1000},
    }


class Journal:
    """Writes to a table, and keeps the items that the acknowledged writes leave."""

    def __init__(self, endpoint: Endpoint, table: str, items: int = ITEMS) -> None:
        self.client, self.table, self.writes = endpoint.client, table, 0
        self.items = {f"k{number}": item(f"k{number}", 0) for number in range(items)}
        self.random = random.Random(1)
        puts = [{"PutRequest": {"Item": value}} for value in self.items.values()]
        for first in range(0, items, 25):
            assert not self.client.batch_write_item(RequestItems={table: puts[first : first + 25]})["UnprocessedItems"]

    def write(self) -> None:
        key, kind = f"k{self.random.randrange(ITEMS + 20)}", self.writes % 3
        located = {"TableName": self.table, "Key": {"id": {"S": key}}}
        if kind == 0 or key not in self.items:
            self.client.put_item(TableName=self.table, Item=item(key, self.writes))
            self.items[key] = item(key, self.writes)
        elif kind == 1:
            version = {"N": str(self.writes)}
            update = "SET version = :v REMOVE padding"
            self.client.update_item(**located, UpdateExpression=update, ExpressionAttributeValues={":v": version})
            self.items[key]["version"] = version
            self.items[key].pop("padding", None)
        else:
            self.client.delete_item(**located)
            del self.items[key]
        self.writes += 1

    def put(self, key: str, version: int) -> None:
        self.client.put_item(TableName=self.table, Item=item(key, version))
        self.items[key] = item(key, version)

    def wait_for_writes(self, count: int = 10) -> None:
        goal = self.writes + count
        eventually(lambda: self.writes >= goal)


@contextlib.contextmanager
def repeating(action: Callable[[], object]) -> Iterator[None]:
    """Repeats an action, ever more slowly. So a replay catches up with its writes, however slow the machine is."""
    stop, errors, began = threading.Event(), [], time.monotonic()

    def repeat() -> None:
        try:
            while not stop.wait(0.05 + (time.monotonic() - began) / 200):
                action()
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert not errors


class Worker:
    """A process of `stator migrate run`."""

    def __init__(self, process: subprocess.Popen[str], log: pathlib.Path) -> None:
        self.process, self.log = process, log

    def wait_until_it_says(self, words: str) -> None:
        with contextlib.suppress(AssertionError):
            eventually(lambda: self.process.poll() is not None or words in self.log.read_text(), WORKER_SECONDS)
        assert words in self.log.read_text(), self.log.read_text()

    def wait_while_it_compares(self, finish: subprocess.Popen[str]) -> None:
        """Waits until `finish` has ended. Fails if the comparison does not advance for `WORKER_SECONDS`."""

        def reports() -> set[str]:
            return {line for line in self.log.read_text().splitlines() if line.startswith("Comparing:")}

        known = reports()
        while finish.poll() is None:
            eventually(lambda: finish.poll() is not None or reports() - known, WORKER_SECONDS)
            known.update(reports())

    def ends_with(self, code: int) -> None:
        assert self.process.wait(WORKER_SECONDS) == code, self.log.read_text()

    def stop(self) -> None:
        self.process.terminate()
        self.ends_with(128 + signal.SIGTERM)

    def kill(self) -> None:
        assert self.process.poll() is None, self.log.read_text()
        self.process.kill()
        self.process.wait()


class Migration:
    """Its name is also that of both tables."""

    def __init__(self, source: Endpoint, target: Endpoint, folder: pathlib.Path) -> None:
        self.source, self.target, self.folder = source, target, folder
        self.name = f"moved-{uuid.uuid4().hex[:12]}"
        keys = {
            "STATOR_SOURCE_ACCESS_KEY_ID": conformance.ACCESS_KEY,
            "STATOR_SOURCE_SECRET_ACCESS_KEY": conformance.SECRET_KEY,
        }
        self.stator = Stator("--endpoint", target.url, "migrate", **keys)
        self.arguments = ["run", self.name, "--source-table", self.name]
        self.arguments += ["--source-endpoint", source.url, "--source-region", conformance.REGION]

    @contextlib.contextmanager
    def from_amazon(self, shape: Shape | None = None) -> Iterator[Amazon]:
        """The workers reach the source through it. The test's own calls do not."""
        with amazon_before(self.source.url, shape) as amazon:
            self.arguments[self.arguments.index("--source-endpoint") + 1] = amazon.url
            yield amazon

    @contextlib.contextmanager
    def to_amazon(self) -> Iterator[Amazon]:
        """The commands reach the target through it."""
        with amazon_before(self.target.url) as amazon:
            self.stator.command[self.stator.command.index("--endpoint") + 1] = amazon.url
            yield amazon

    def fails(self, words: str, *flags: str) -> None:
        assert words in self.stator(*self.arguments, *flags, code=1).err
        progress = self.stator.json("status", self.name, code=3)
        assert progress["phase"] == "Failed" and words in progress["message"]

    @contextlib.contextmanager
    def running(self, *flags: str) -> Iterator[Worker]:
        log = self.folder / f"{self.name}-{uuid.uuid4().hex[:4]}.log"
        with log.open("w") as output, self.stator.started(*self.arguments, *flags, stderr=output) as process:
            try:
                yield Worker(process, log)
            finally:
                process.kill()

    def progress(self) -> Json:
        """Empty until a process has saved one."""
        with contextlib.suppress(KeyError, self.target.client.exceptions.ResourceNotFoundException):
            entry = self.target.client.get_item(
                TableName="stator-consumers", Key=self.key("progress"), ConsistentRead=True
            )
            return json.loads(entry["Item"]["json"]["S"])
        return {}

    def key(self, entry: str) -> Json:
        return {"consumer": {"S": f"migration/{self.name}"}, "entry": {"S": entry}}

    def entries(self) -> dict[str, Json]:
        """Its items in the state table, by the names of the entries."""
        own = {"consumer": {"AttributeValueList": [{"S": f"migration/{self.name}"}], "ComparisonOperator": "EQ"}}
        found = self.target.client.query(TableName="stator-consumers", KeyConditions=own, ConsistentRead=True)
        return {entry["entry"]["S"]: entry for entry in found["Items"]}


@dataclasses.dataclass
class World:
    stator: Endpoint
    second: Endpoint
    moto: Endpoint
    forgetful: Endpoint
    folder: pathlib.Path

    def migration(self, source: str = "second", target: str = "stator") -> Migration:
        return Migration(getattr(self, source), getattr(self, target), self.folder)

    def filled(
        self, view: str | None = "NEW_IMAGE", source: str = "second", items: int = ITEMS
    ) -> tuple[Migration, Journal]:
        migration = self.migration(source)
        migration.source.create(migration.name, view)
        return migration, Journal(migration.source, migration.name, items)


def metrics(port: int) -> str:
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=DEADLINE_SECONDS) as answer:
        return answer.read().decode()
