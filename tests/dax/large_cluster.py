"""Three cache nodes with millions of entries under load: two join, all restart in turn, and the primary is killed.

It prints the longest pauses and the entries that are left. It fails if a read is stale, if a call fails outside the
kill, if a node is ready before it is warm, or if a survivor has lost more than a hundredth of the entries.
"""

import argparse
import contextlib
import dataclasses
import http.client
import json
import pathlib
import signal
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import programs  # noqa: F401 (it puts `harness` on the path)
from caches import Cache, until
from harness import HOST, DevNode, free_address
from nodes import NODES, make_table

BATCH = 100
ENTRY_BYTES = 600
LOG_LINES = 30
TABLE = "large"
Json = dict[str, Any]


class Connection:
    """Calls without an SDK, which would cost more than the cache."""

    def __init__(self, port: int) -> None:
        self.http = http.client.HTTPConnection(HOST, port, timeout=30)

    def call(self, operation: str, body: Json) -> tuple[Json, str]:
        """Returns the answer and `hit`, `miss` or `bypass`. Raises `OSError` for any failure."""
        headers = {"x-amz-target": f"DynamoDB_20120810.{operation}", "content-type": "application/x-amz-json-1.0"}
        try:
            self.http.request("POST", "/", json.dumps(body), headers)
            answer = self.http.getresponse()
            text = answer.read()
        except (OSError, http.client.HTTPException) as error:
            self.http.close()
            raise OSError(error) from error
        if answer.status != 200:
            raise OSError(text)
        return json.loads(text), answer.headers["x-stator-cache"]


@dataclasses.dataclass
class Load:
    """One client writes a counter and another reads it, every few milliseconds, at any node that is ready."""

    serving: list[Cache]
    acknowledged: int = 0
    is_over: bool = False
    stale: list[str] = dataclasses.field(default_factory=list)
    failures: list[str] = dataclasses.field(default_factory=list)
    pauses: dict[str, float] = dataclasses.field(default_factory=dict)

    def write(self, connection: Connection) -> bool:
        number = self.acknowledged + 1
        connection.call("PutItem", {"TableName": TABLE, "Item": {"pk": {"S": "counter"}, "n": {"N": str(number)}}})
        self.acknowledged = number
        return True

    def read(self, connection: Connection) -> bool:
        floor = self.acknowledged
        answer, outcome = connection.call("GetItem", {"TableName": TABLE, "Key": {"pk": {"S": "counter"}}})
        if floor and int(answer["Item"]["n"]["N"]) < floor:
            self.stale.append(f"{answer} after {floor}")
        return outcome == "hit"

    def repeat(self, name: str, step: Callable[[Connection], bool]) -> None:
        connections: dict[int, Connection] = {}
        last, turn = time.monotonic(), 0
        while not self.is_over:
            serving, turn = self.serving, turn + 1
            port = serving[turn % len(serving)].port
            try:
                has_succeeded = step(connections.setdefault(port, Connection(port)))
            except OSError as error:
                self.failures.append(f"{name}: {error}")
                has_succeeded = False
            for gone in set(connections) - {cache.port for cache in self.serving}:
                connections.pop(gone).http.close()
            now = time.monotonic()
            self.pauses[name] = max(self.pauses.get(name, 0), now - last)
            last = now if has_succeeded else last
            time.sleep(0.002)

    @contextlib.contextmanager
    def measured(self, what: str, may_fail: bool = False) -> Iterator[None]:
        self.pauses, self.failures, began = {}, [], time.monotonic()
        yield
        pauses = " | ".join(f"{self.pauses[name]:.3f}" for name in ("writes", "hits"))
        print(f"| {what} | {time.monotonic() - began:.1f} | {pauses} | {len(self.failures)} |", flush=True)
        assert not self.stale, self.stale[:5]
        assert may_fail or not self.failures, self.failures[:5]


def fill(cache: Cache, entries: int) -> None:
    """Reads absent items, each of which becomes an entry."""

    def part(first: int) -> None:
        connection = Connection(cache.port)
        for start in range(first * BATCH, entries, 4 * BATCH):
            keys = [{"pk": {"S": f"user-{number:08}"}} for number in range(start, start + BATCH)]
            while keys:
                answer, _ = connection.call("BatchGetItem", {"RequestItems": {TABLE: {"Keys": keys}}})
                keys = answer["UnprocessedKeys"].get(TABLE, {}).get("Keys")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(part, range(4)))


def start_warm(cache: Cache, entries: int) -> None:
    """Waits for readiness as long as the copy advances."""
    cache.spawn()
    held, advanced = 0.0, time.monotonic()
    while not cache.is_ready():
        time.sleep(0.1)
        with contextlib.suppress(OSError):
            if (now := cache.metric("item_cache_entries")) > held:
                held, advanced = now, time.monotonic()
        assert time.monotonic() < advanced + 60, f"the copy stands still at {held} entries"
    assert cache.metric("item_cache_entries") >= entries * 0.99, "it is ready before it is warm"


def primary_of(caches: list[Cache]) -> Cache:
    until("hits", lambda: all(cache.metric("cluster_serves_hits") for cache in caches))
    return max(caches, key=lambda cache: cache.metric("cluster_primary"))


def disturb(caches: list[Cache], load: Load, entries: int) -> None:
    print("| event | seconds | longest pause of writes, s | of hits, s | failed calls |")
    print("| --- | --- | --- | --- | --- |")
    for cache in caches[1:]:
        with load.measured("a replica joins"):
            start_warm(cache, entries)
            load.serving = [*load.serving, cache]
    for _ in caches:
        primary = primary_of(caches)
        with load.measured("the primary stops"):
            load.serving = [cache for cache in caches if cache is not primary]
            time.sleep(1)
            primary.end(signal.SIGTERM)
            assert primary.process.returncode == 0, f"{primary.name} ended with {primary.process.returncode}"
            primary_of(load.serving)
        with load.measured("it joins again"):
            start_warm(primary, entries)
            load.serving = caches
    with load.measured("a replica is frozen for 4 s", may_fail=True):
        frozen = next(cache for cache in caches if cache is not primary_of(caches))
        load.serving = [cache for cache in caches if cache is not frozen]
        time.sleep(1)
        frozen.signal(signal.SIGSTOP)
        time.sleep(4)
        frozen.signal(signal.SIGCONT)
        primary = primary_of(caches)
        time.sleep(2)
    with load.measured("the primary is killed", may_fail=True):
        load.serving = [cache for cache in caches if cache is not primary]
        primary.kill()
        time.sleep(2)
        primary_of(load.serving)
        time.sleep(2)
    left = [cache.metric("item_cache_entries") / entries for cache in load.serving]
    print("\nentries left on the survivors:", ", ".join(f"{share:.2%}" for share in left))
    assert min(left) >= 0.99 and not any(cache.metric("cluster_warming") for cache in load.serving)


def print_logs(caches: list[Cache]) -> None:
    for cache in caches:
        assert cache.log is not None
        print(f"\nthe log of {cache.name} ends with:", *cache.log.read_text().splitlines()[-LOG_LINES:], sep="\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--entries", type=int, default=3_000_000)
    entries = parser.parse_args().entries
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        node = stack.enter_context(DevNode(folder / "node").killed_at_exit())
        make_table(node.url, TABLE)
        peers = {name: free_address() for name in NODES}
        shared = [f"--cache-size-bytes={entries * ENTRY_BYTES + (64 << 20)}", "--item-ttl-millis=3600000"]
        shared += ["--lease-table=leases", "--peers=" + ",".join(f"{name}={at}" for name, at in peers.items())]
        caches = [
            Cache(folder, node.url, *shared, f"--node-name={name}", f"--peer-listen={at}", name=name)
            for name, at in peers.items()
        ]
        for cache in caches:
            stack.push(cache)
        caches[0].start()
        fill(primary_of(caches[:1]), entries)
        load = Load(serving=caches[:1])
        steps = (("writes", load.write), ("hits", load.read))
        clients = [threading.Thread(target=load.repeat, args=step) for step in steps]
        for client in clients:
            client.start()
        try:
            disturb(caches, load, entries)
        except AssertionError:
            print_logs(caches)
            raise
        finally:
            load.is_over = True
            for client in clients:
                client.join()


if __name__ == "__main__":
    main()
