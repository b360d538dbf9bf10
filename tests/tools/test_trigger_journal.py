"""Under kills of workers and nodes, splits and a failing handler, every change arrives, in order for each item.

By default one node and one worker are killed once.
That runs a second time with a stream in Amazon's shape, behind a gateway that throttles.
With `STATOR_TRIGGER_KILLS`, each happens so many times, on three nodes.
"""

import collections
import contextlib
import itertools
import json
import os
import pathlib
import random
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from amazon import amazon_before
from amazon_stream import BUSY
from botocore.exceptions import BotoCoreError, ClientError
from cli_support import Stator, dev_node, eventually
from conftest import conformance
from harness import DevNode
from trigger_support import STREAM, Answer, Json, answer, failed_from, numbers, serving

pytestmark = pytest.mark.extended

KILLS = int(os.environ.get("STATOR_TRIGGER_KILLS", "0"))
SMALL = ("--partition-size-bytes=65536", "--partition-window-seconds=1")
FAILURES = {"status": Answer(500), "error": answer({"errorType": "Error"}), "outage": Answer(503), "hang-up": Answer(0)}
WRITERS = 3
ITEMS_OF_A_WRITER = 100 if KILLS else 40


class Nodes:
    def __init__(self, folder: pathlib.Path) -> None:
        self.running = conformance.Cluster(folder, *SMALL).nodes if KILLS else [DevNode(folder, *SMALL).start()]
        self.urls = [node.url for node in self.running]

    def restart(self, number: int) -> None:
        self.running[number].kill()
        # Long enough for the others to elect leaders.
        time.sleep(3 if KILLS else 0)
        self.running[number].start()


class Journal:
    """Each item counts up from 1, so its acknowledged changes are the numbers up to its last one."""

    def __init__(self) -> None:
        self.acknowledged: dict[str, int] = {}
        self.first_deliveries: dict[str, list[int]] = collections.defaultdict(list)
        self.lock, self.ended = threading.Lock(), threading.Event()
        self.faults = itertools.cycle([*FAILURES, "partial"])
        self.calls = self.repeated = 0

    def write(self, url: str, table: str, writer: int) -> None:
        client, chance = conformance.make_client(url, read_timeout=10), random.Random(writer)
        for turn in itertools.count():
            if self.ended.wait(0.02):
                return
            # The table grows by and by, so that its partitions keep splitting.
            key = f"{writer}/{chance.randrange(min(turn // 2 + 1, ITEMS_OF_A_WRITER))}"
            n = self.acknowledged.get(key, 0) + 1
            eventually(lambda key=key, n=n: self.put(client, table, key, n))
            self.acknowledged[key] = n

    @staticmethod
    def put(client, table: str, key: str, n: int) -> bool:
        try:
            client.put_item(
                TableName=table,
                Item={"pk": {"S": key}, "n": {"N": str(n)}, "text": {"S": "." * 3000}},
                ConditionExpression="attribute_not_exists(n) OR n < :n",
                ExpressionAttributeValues={":n": {"N": str(n)}},
            )
        except client.exceptions.ConditionalCheckFailedException:
            pass  # An earlier attempt has taken effect.
        except (BotoCoreError, ClientError):
            return False
        return True

    def handle(self, body: bytes) -> Answer:
        event = json.loads(body)
        if not event["Records"]:
            return Answer()  # A probe.
        with self.lock:
            self.calls += 1
            fault = None if self.calls % 5 else next(self.faults)
            done = {None: len(event["Records"]), "partial": len(event["Records"]) // 2}.get(fault, 0)
            for record, n in zip(event["Records"][:done], numbers(event), strict=False):
                seen = self.first_deliveries[record["dynamodb"]["Keys"]["pk"]["S"]]
                if n in seen:
                    self.repeated += 1
                else:
                    seen.append(n)
        if fault == "partial":
            return failed_from(event, done)
        return FAILURES[fault] if fault else Answer()

    def has_last_changes(self) -> bool:
        with self.lock:
            return all(n in self.first_deliveries[key] for key, n in self.acknowledged.items())

    def wait_for_writes(self, count: int) -> None:
        goal = sum(self.acknowledged.copy().values()) + count
        eventually(lambda: sum(self.acknowledged.copy().values()) >= goal)


@pytest.fixture
def nodes(tmp_path: pathlib.Path) -> Iterator[Nodes]:
    started = Nodes(tmp_path)
    yield started
    for node in started.running:
        node.kill()


@contextlib.contextmanager
def worker(url: str, settings: Json, log: pathlib.Path) -> Iterator[subprocess.Popen[str]]:
    stator = Stator("--endpoint", url, STATOR_TRIGGER_JSON=json.dumps(settings))
    with log.open("w") as output, stator.started("trigger", "run", "journal", stderr=output) as process:
        eventually(lambda: "is ready" in log.read_text() or process.poll() is not None)
        assert process.poll() is None, log.read_text()
        yield process


@pytest.mark.parametrize("endpoint", ["stator"] if KILLS else ["stator", "amazon"])
def test_every_acknowledged_change_is_delivered_in_the_order_of_its_item(
    endpoint: str, nodes: Nodes, tmp_path: pathlib.Path
) -> None:
    client = conformance.make_client(nodes.urls[0], retries={"mode": "standard", "total_max_attempts": 10})
    table, journal, logs = conformance.create_table(client, StreamSpecification=STREAM), Journal(), itertools.count()
    with contextlib.ExitStack() as stack:
        settings = {
            "TableName": table,
            "Target": {"Http": {"Url": stack.enter_context(serving(journal.handle))}},
            "BatchSize": 10,
            "ParallelizationFactor": 3,
            "BisectBatchOnFunctionError": True,
            "FunctionResponseTypes": ["ReportBatchItemFailures"],
        }

        endpoints = nodes.urls
        if endpoint == "amazon":
            amazon = stack.enter_context(amazon_before(nodes.urls[0], BUSY))
            amazon.fault_every, endpoints = 23, [amazon.url]

        def start_worker() -> subprocess.Popen[str]:
            number = next(logs)
            url = endpoints[number % len(endpoints)]
            return stack.enter_context(worker(url, settings, tmp_path / f"worker-{number}.log"))

        def has_split() -> bool:
            streams = conformance.client_of(nodes.urls[0], conformance.REGION, "dynamodbstreams")
            arn = client.describe_table(TableName=table)["Table"]["LatestStreamArn"]
            return any(
                "ParentShardId" in shard
                for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
            )

        workers = [start_worker(), start_worker()]
        pool = stack.enter_context(ThreadPoolExecutor(WRITERS))
        stack.callback(journal.ended.set)
        urls = zip(range(WRITERS), itertools.cycle(nodes.urls))
        writers = [pool.submit(journal.write, url, table, number) for number, url in urls]
        for turn in range(KILLS or 1):
            # Else the shards would wait for a takeover all the time.
            time.sleep(8 if turn else 0)
            journal.wait_for_writes(100)
            # The oldest worker is sure to have shards.
            workers.pop(0).kill()
            workers.append(start_worker())
            journal.wait_for_writes(100)
            nodes.restart(turn % len(nodes.urls))
            journal.wait_for_writes(100)
        eventually(has_split)
        journal.wait_for_writes(50)
        journal.ended.set()
        for writer in writers:
            writer.result()
        eventually(journal.has_last_changes)
        assert [process.poll() for process in workers] == [None, None]
    assert journal.first_deliveries == {key: list(range(1, n + 1)) for key, n in journal.acknowledged.items()}
    assert journal.calls >= 25, "the handler has not failed in every way"
    print(f"{sum(journal.acknowledged.values())} changes, {journal.repeated} repeated")


@pytest.mark.long
def test_old_records_go_to_the_failure_destination_without_a_call(tmp_path: pathlib.Path) -> None:
    received: list[Json] = []

    def receive(body: bytes) -> Answer:
        received.append(json.loads(body))
        return Answer()

    with dev_node(tmp_path / "node") as node, serving(receive) as url:
        client = conformance.make_client(node)
        table = conformance.create_table(client, StreamSpecification=STREAM)
        assert Journal.put(client, table, "a", 1)
        time.sleep(62)
        assert Journal.put(client, table, "a", 2)
        settings = {
            "TableName": table,
            "Target": {"Http": {"Url": url}},
            "StartingPosition": "TRIM_HORIZON",
            "MaximumRecordAgeInSeconds": 60,
            "DestinationConfig": {"OnFailure": {"Destination": url}},
        }
        with worker(node, settings, tmp_path / "worker.log"):
            eventually(lambda: len(received) == 2)
    message, event = received
    assert message["requestContext"]["condition"] == "RecordAgeExceeded"
    assert (numbers(json.loads(message["payload"])), numbers(event)) == ([1], [2])
