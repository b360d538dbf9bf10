"""Clients write while one of three nodes is killed and comes back: first a storage node, then the cache's primary.

`cargo xtask demo --nodes 3` starts it. Standard input is a socket to xtask, which kills and starts nodes on request.
"""

import argparse
import contextlib
import json
import socket
import sys
import threading
import time
import urllib.request
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import boto3
from botocore.awsrequest import AWSRequest
from botocore.client import BaseClient
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from timing import signer

TABLE = "demo-writes"
# A phase lasts at least this long, and until each client has written so many items that it has met every group.
PHASE_SECONDS = 2
PHASE_WRITES = 40
# A client gives a write up after this time.
WRITE_SECONDS = 30
WAIT_SECONDS = 90
# The most keys of one BatchGetItem.
BATCH = 100


@dataclass
class Write:
    key: str
    is_acknowledged: bool
    attempts: int
    seconds: float


class Writer(threading.Thread):
    """Writes new items one after the other. If its node fails, it retries at the next, as behind a load balancer."""

    def __init__(self, nodes: list[BaseClient], first: int) -> None:
        super().__init__(daemon=True)
        self.nodes, self.node = nodes, first
        self.writes: list[Write] = []
        self.is_wanted = True

    def run(self) -> None:
        while self.is_wanted:
            self.writes.append(self.write(uuid.uuid4().hex))

    def write(self, key: str) -> Write:
        start, attempts = time.monotonic(), 0
        while time.monotonic() - start < WRITE_SECONDS:
            attempts += 1
            try:
                self.nodes[self.node].put_item(TableName=TABLE, Item=item(key))
                return Write(key, True, attempts, time.monotonic() - start)
            except (BotoCoreError, ClientError):
                self.node = (self.node + 1) % len(self.nodes)
                time.sleep(0.01 * min(attempts, 10))
        return Write(key, False, attempts, time.monotonic() - start)


class Report:
    """A row for each phase. A write belongs to the phase in which it ends."""

    def __init__(self, writers: list[Writer]) -> None:
        self.writers = writers
        self.reported = [0] * len(writers)
        print(f"{'':30}acknowledged  retried  failed  longest pause")

    def wait_for_writes(self) -> None:
        start = time.monotonic()
        before = [(writer, len(writer.writes)) for writer in self.writers]
        wait_until(
            f"each client has written {PHASE_WRITES} items",
            lambda: (
                time.monotonic() - start >= PHASE_SECONDS
                and all(len(writer.writes) >= count + PHASE_WRITES for writer, count in before)
            ),
        )

    def row(self, title: str) -> None:
        writes = []
        for number, writer in enumerate(self.writers):
            new = writer.writes[self.reported[number] :]
            self.reported[number] += len(new)
            writes += new
        acknowledged = sum(write.is_acknowledged for write in writes)
        retried = sum(write.attempts > 1 for write in writes)
        pause = max(write.seconds for write in writes) * 1000
        print(f"  {title:28}{acknowledged:12,}{retried:9,}{len(writes) - acknowledged:8,}{pause:12,.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("admin", metavar="ADMIN_URL")
    parser.add_argument("nodes", metavar="NAME=URL", nargs="+")
    parser.add_argument("--cache", metavar="NAME=URL,OPS_URL", action="append", required=True)
    arguments = parser.parse_args()
    caches = {name: urls.split(",") for name, urls in (entry.split("=", 1) for entry in arguments.cache)}
    with socket.socket(fileno=0) as xtask:
        kill_a_storage_node(xtask, arguments.admin, dict(entry.split("=", 1) for entry in arguments.nodes))
        kill_the_primary(
            xtask, {name: url for name, (url, _) in caches.items()}, {name: ops for name, (_, ops) in caches.items()}
        )


def kill_a_storage_node(xtask: socket.socket, admin: str, urls: dict[str, str]) -> None:
    first, *others = urls
    create_table(boto3.client("dynamodb", endpoint_url=urls[first]))
    wait_until("the cluster is whole", lambda: is_whole(admin))

    print(f"\n{len(urls)} clients write to the table {TABLE}, each at its own node, or at the next if that fails")
    report = start_writers(urls)
    leaders = [group["leader"] for group in status(admin)["groups"]]
    # The first node stays, because it answers the status.
    victim = max(others, key=leaders.count)
    report.row("all nodes run")
    kill_and_restart(xtask, victim, report, lambda: is_whole(admin))
    print(f"{victim} led {leaders.count(victim)} of {len(leaders)} replica groups when it died")
    read_back(report, victim, urls[victim], consistent=True)


def kill_the_primary(xtask: socket.socket, urls: dict[str, str], ops_urls: dict[str, str]) -> None:
    def all_serve_hits() -> bool:
        return all(gauge(ops, "cluster_serves_hits") for ops in ops_urls.values())

    wait_until("all cache nodes serve hits", all_serve_hits)
    print(f"\nthe clients now write through the {len(urls)} cache nodes, and the cache's primary dies")
    report = start_writers(urls)
    victim = max(urls, key=lambda name: gauge(ops_urls[name], "cluster_primary"))
    report.row("all cache nodes run")
    kill_and_restart(xtask, victim, report, all_serve_hits)
    read_back(report, victim, urls[victim], consistent=False)


def start_writers(urls: dict[str, str]) -> Report:
    config = Config(retries={"total_max_attempts": 1}, connect_timeout=2, read_timeout=15)
    nodes = [boto3.client("dynamodb", endpoint_url=url, config=config) for url in urls.values()]
    report = Report([Writer(nodes, number) for number in range(len(nodes))])
    for writer in report.writers:
        writer.start()
    report.wait_for_writes()
    return report


def kill_and_restart(xtask: socket.socket, victim: str, report: Report, has_caught_up: Callable[[], bool]) -> None:
    """Prints a row for each of the two phases, and stops the writers."""
    ask(xtask, f"kill {victim}")
    report.wait_for_writes()
    report.row(f"{victim} is killed (SIGKILL)")
    ask(xtask, f"start {victim}")
    wait_until(f"{victim} has caught up", has_caught_up)
    report.wait_for_writes()
    for writer in report.writers:
        writer.is_wanted = False
    for writer in report.writers:
        writer.join()
    report.row(f"{victim} comes back")


def read_back(report: Report, name: str, url: str, consistent: bool) -> None:
    keys = [write.key for writer in report.writers for write in writer.writes if write.is_acknowledged]
    found = count_items(boto3.client("dynamodb", endpoint_url=url), keys, consistent)
    print(f"read back through {name}: {found:,} of {len(keys):,} acknowledged writes")
    if found != len(keys):
        sys.exit(f"error: {len(keys) - found:,} acknowledged writes are lost")


def gauge(ops: str, name: str) -> float:
    """Returns a metric of a cache node, or 0 if the node does not answer."""
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{ops}/metrics", timeout=WRITE_SECONDS) as answer:
        lines = answer.read().decode().splitlines()
        return sum(float(line.split()[1]) for line in lines if line.startswith(f"stator_dax_{name} "))
    return 0


def item(key: str) -> dict[str, dict[str, str]]:
    return {"id": {"S": key}, "value": {"S": key[::-1]}}


def create_table(client: BaseClient) -> None:
    with contextlib.suppress(client.exceptions.ResourceInUseException):
        client.create_table(
            TableName=TABLE,
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
    wait_until(
        "the table is active", lambda: client.describe_table(TableName=TABLE)["Table"]["TableStatus"] == "ACTIVE"
    )


def count_items(client: BaseClient, keys: list[str], consistent: bool) -> int:
    """How many of the keys have the item that was written."""
    found = 0
    for start in range(0, len(keys), BATCH):
        batch = [{"id": {"S": key}} for key in keys[start : start + BATCH]]
        wanted = {TABLE: {"Keys": batch, "ConsistentRead": consistent}}
        # Each answer has an item at least.
        while wanted:
            answer = client.batch_get_item(RequestItems=wanted)
            found += sum(read == item(read["id"]["S"]) for read in answer["Responses"][TABLE])
            wanted = answer["UnprocessedKeys"]
    return found


def status(admin: str) -> dict[str, Any]:
    request = AWSRequest("GET", f"{admin}/v1/cluster")
    signer("stator-admin", boto3.Session().region_name).add_auth(request)
    signed = urllib.request.Request(request.url, headers=dict(request.headers))
    with urllib.request.urlopen(signed, timeout=WRITE_SECONDS) as answer:
        return json.load(answer)


def is_whole(admin: str) -> bool:
    try:
        cluster = status(admin)
    except OSError:
        return False
    return cluster["underReplicatedGroups"] == 0 and all(node["state"] == "Ready" for node in cluster["nodes"])


def ask(xtask: socket.socket, order: str) -> None:
    xtask.settimeout(WAIT_SECONDS)
    xtask.sendall(f"{order}\n".encode())
    if not xtask.recv(1):
        sys.exit(f"error: nobody is there to {order}")


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"error: waited {WAIT_SECONDS} seconds in vain until {what}")
        time.sleep(0.1)


if __name__ == "__main__":
    try:
        main()
    except (BotoCoreError, ClientError, OSError) as error:
        sys.exit(f"error: {error}")
