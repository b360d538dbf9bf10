"""boto3 adds to counters with its default retries, while nodes are killed and the network misbehaves.

A proxy stands before the API and before each node's RPC port. Half of the threads go through a cache.
"""

import contextlib
import dataclasses
import os
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from conftest import conformance
from faulty_proxy import ANSWER_SECONDS, LATE_SECONDS_MAX, FaultyProxies
from harness import HOST, DaxProxy, Member, free_ports, member_ports, write_credentials

THREADS = 16
CALLS_BETWEEN_STEPS = 200
STALL_SECONDS = 120


@dataclasses.dataclass
class Counter:
    """The calls of one thread, which has an item of its own."""

    url: str
    key: dict[str, Any]
    acknowledged: int = 0
    failed: int = 0
    repeated: int = 0

    def add_until(self, table: str, client: Any, ended: threading.Event) -> None:
        one = {":one": {"N": "1"}}
        while not ended.is_set():
            try:
                answer = client.update_item(
                    TableName=table, Key=self.key, UpdateExpression="ADD n :one", ExpressionAttributeValues=one
                )
            except (BotoCoreError, ClientError):
                self.failed += 1
            else:
                self.acknowledged += 1
                self.repeated += "x-stator-repeated" in answer["ResponseMetadata"]["HTTPHeaders"]


@dataclasses.dataclass
class Setting:
    nodes: list[Member]
    proxies: FaultyProxies
    # The URLs of the proxies before the nodes and before the cache.
    urls: list[str]


@pytest.fixture
def setting(tmp_path: Path) -> Iterator[Setting]:
    write_credentials(tmp_path, conformance.ACCESS_KEY, conformance.SECRET_KEY)
    with contextlib.ExitStack() as stack:
        proxies = stack.enter_context(contextlib.closing(FaultyProxies(seed=1)))
        ports = {f"node-{number}": member_ports() for number in range(3)}
        peers = {}
        for (name, own), port in zip(ports.items(), free_ports(3), strict=True):
            proxies.add(port, [own["rpc"]], one_in=1000)
            peers[name] = f"{HOST}:{port}"
        nodes = [Member(tmp_path, name, f"--rack={name}", ports=own, peers=peers) for name, own in ports.items()]
        for node in nodes:
            stack.enter_context(node.killed_at_exit(wait=False))
        for node in nodes:
            node.wait_until_ready()
        of_nodes, of_cache = free_ports(2)
        proxies.add(of_nodes, [node.ports["api"] for node in nodes], one_in=30)
        key = {"AWS_ACCESS_KEY_ID": conformance.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": conformance.SECRET_KEY}
        cache = DaxProxy("dev", tmp_path / "cache", f"http://{HOST}:{of_nodes}", env=os.environ | key)
        stack.enter_context(cache.killed_at_exit())
        proxies.add(of_cache, [cache.port], one_in=30)
        yield Setting(nodes, proxies, [f"http://{HOST}:{port}" for port in (of_nodes, of_cache)])


def await_more(count: Callable[[], int]) -> None:
    """Waits for more acknowledged calls, as long as any arrive."""
    seen = count()
    goal = seen + CALLS_BETWEEN_STEPS
    advanced = time.monotonic()
    while seen < goal:
        assert time.monotonic() - advanced < STALL_SECONDS, "no call succeeds"
        time.sleep(0.05)
        if count() > seen:
            seen = count()
            advanced = time.monotonic()


def test_each_call_adds_once(setting: Setting) -> None:
    table = conformance.create_table(conformance.make_client(setting.urls[0], retries={}))
    counters = [Counter(setting.urls[at % 2], {"pk": {"S": str(at)}}) for at in range(THREADS)]
    clients = {url: conformance.make_client(url, retries={}, max_pool_connections=THREADS) for url in setting.urls}
    ended = threading.Event()

    def acknowledged() -> int:
        return sum(counter.acknowledged for counter in counters)

    setting.proxies.is_faulty = True
    with ThreadPoolExecutor(THREADS) as pool, contextlib.ExitStack() as stack:
        stack.callback(ended.set)
        threads = [pool.submit(counter.add_until, table, clients[counter.url], ended) for counter in counters]
        for node in setting.nodes:
            await_more(acknowledged)
            node.kill()
            await_more(acknowledged)
            node.start()
    for thread in threads:
        thread.result()
    setting.proxies.is_faulty = False
    time.sleep(LATE_SECONDS_MAX + ANSWER_SECONDS)

    for counter in counters:
        item = clients[counter.url].get_item(TableName=table, Key=counter.key, ConsistentRead=True).get("Item")
        counted = int(item["n"]["N"]) if item else 0
        assert counter.acknowledged <= counted <= counter.acknowledged + counter.failed, counter
    print(f"{acknowledged()} acknowledged, {sum(counter.failed for counter in counters)} failed")
    print(dict(setting.proxies.faults))
    assert min(setting.proxies.faults.values()) >= 10
    for url in setting.urls:
        assert sum(counter.repeated for counter in counters if counter.url == url) >= 3, "too few retries"
