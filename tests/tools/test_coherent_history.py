"""Invariant 16 on processes: three storage nodes, a second Region, three cache nodes and a sidecar, under faults.

Each key has one writer, whose values grow. After a write, the writer reads the database until this Region shows it, in
the table and in the index. A hit that begins more than the promised delay after that must have this or a later value.
The promise is a time, so the checker compares times. Slowness cannot fail it: the writer only notes a later moment.

`STATOR_COHERENT_SECONDS` sets the length of a history.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import os
import random
import signal
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from access_support import Caller
from botocore.exceptions import BotoCoreError, ClientError
from coherent_support import Read, Table, metric
from harness import HOST, DaxProxy, free_address, free_ports
from regions import Region, paired, until
from regions_support import PORTS
from relay import Line, Relays
from test_access_cache import key_flags

pytestmark = pytest.mark.extended

PROMISED_SECONDS = 1
SIDECAR_SECONDS = 1.5
# A key rests longer than the promised delay, so that no later report can hide a missing one.
WRITE_EVERY_SECONDS = 3.5
KEYS = [f"key-{number}" for number in range(12)]
FAILURES = (BotoCoreError, ClientError, AssertionError)
KEY = ("local", "local")


@dataclass
class History:
    # For each key, and for the table or the index: when each value had been applied.
    applied: dict[tuple[str, bool], list[tuple[float, int]]] = field(
        default_factory=lambda: collections.defaultdict(list)
    )
    # For each hit: the key, whether it read the index, the moment whose writes it must have, its value, and its origin.
    hits: list[tuple[str, bool, float, int, str]] = field(default_factory=list)

    def stale_hits(self) -> list[str]:
        def due(key: str, is_index: bool, moment: float) -> int:
            return max((value for at, value in self.applied[key, is_index] if at < moment), default=0)

        checked = ((*hit, due(*hit[:3])) for hit in self.hits)
        return [f"{origin}: {key} is {got}, not {owed}" for key, _, _, got, origin, owed in checked if got < owed]


class World:
    def __init__(self, stack: contextlib.ExitStack, folder: Path, flags: list[str]) -> None:
        self.relays = stack.enter_context(contextlib.closing(Relays()))
        self.lines: list[Line] = []
        self.berlin, self.paris = stack.enter_context(paired(folder, PORTS, 3, key=KEY, prepare=self.prepare))
        self.table = Table.create(self.berlin.db)
        self.berlin.replicate(self.table.name, self.paris)
        self.caller = Caller("", *KEY, region=self.berlin.name)
        own = [*flags, *key_flags(self.caller), f"--region={self.berlin.name}"]
        peers = {f"cache-{number}": free_address() for number in range(3)}
        cluster = [*own, "--lease-table=lease", "--peers=" + ",".join(f"{a}={b}" for a, b in peers.items())]
        self.caches = [
            DaxProxy("dev", folder / name, self.upstream(), *cluster, f"--node-name={name}", f"--peer-listen={address}")
            for name, address in peers.items()
        ]
        for cache in self.caches:
            cache.appends = True
            stack.enter_context(cache.killed_at_exit(wait=False))
        until(lambda: all(cache.is_ready() for cache in self.caches))
        urls = ",".join(cache.url for cache in self.caches)
        sidecar = DaxProxy("sidecar", folder / "sidecar", urls, *own[len(flags) :])
        self.sidecar = stack.enter_context(sidecar.killed_at_exit())
        self.history, self.ended = History(), threading.Event()

    def prepare(self, region: Region) -> None:
        if region.name == "berlin-1":
            region.environment = {"STATOR_GROUPS": "3", "STATOR_PARTITION_SIZE_BYTES": "65536"}
            region.environment["STATOR_PARTITION_WINDOW_SECONDS"] = "1"
            region.called_ports = [self.relayed(port, self.new_line()) for port in region.called_ports]

    def new_line(self) -> Line:
        self.lines.append(Line())
        return self.lines[-1]

    def relayed(self, port: int, line: Line) -> int:
        [own] = free_ports(1)
        self.relays.add(own, port, line)
        return own

    def upstream(self) -> str:
        """Returns Berlin's endpoints behind a line of their own."""
        line = self.new_line()
        return ",".join(f"http://{HOST}:{self.relayed(ports['api'], line)}" for ports in self.berlin.ports)

    def through(self, url: str) -> Table:
        return self.table.at(self.caller.at(url).client("dynamodb"))

    def write(self, keys: list[str], clients: list[Any]) -> None:
        witnesses = itertools.cycle([self.table.at(self.berlin.client(node=node, attempts=1)) for node in range(3)])
        for value in itertools.count(1):
            for key in keys:
                if self.ended.wait(WRITE_EVERY_SECONDS / len(keys)):
                    return
                # A write without an answer could take effect after a later one, and take the value back.
                guard = {"ConditionExpression": "attribute_not_exists(v) OR v < :v"}
                values = {":v": {"N": str(value)}, ":g": {"S": key}}
                request = {"UpdateExpression": "SET v = :v, g = :g", "ExpressionAttributeValues": values} | guard
                with contextlib.suppress(*FAILURES):
                    random.choice(clients).update_item(TableName=self.table.name, Key={"pk": {"S": key}}, **request)
                    self.witness(next(witnesses), key, value)

    def witness(self, direct: Table, key: str, value: int) -> None:
        until(lambda: direct.get(key, ConsistentRead=True)[0].get(key) == value, 2)
        self.history.applied[key, False].append((time.monotonic(), value))
        until(lambda: direct.query_index(key)[0].get(key) == value, 2)
        self.history.applied[key, True].append((time.monotonic(), value))

    def read(self, cache: DaxProxy, delay: float) -> None:
        table = self.through(cache.url)
        reads: list[Callable[[str], Read]] = [table.get, table.batch_get, table.query, table.query_index]
        while not self.ended.wait(0.01):
            key, read, began = random.choice(KEYS), random.choice(reads), time.monotonic()
            # A Scan of the whole table would be long, because of the items that make it split.
            read = table.scan_index if random.random() < 0.1 else read
            with contextlib.suppress(*FAILURES):
                values, outcome = read(key)
                if outcome == "hit":
                    origin = f"{read.__name__} at {cache.name}"
                    self.history.hits.append((key, "index" in origin, began - delay, values.get(key, 0), origin))

    def grow(self) -> None:
        """Adds items without an index key, so that the table splits."""
        for number in range(60):
            if self.ended.wait(0.3):
                return
            with contextlib.suppress(*FAILURES):
                self.berlin.put(self.table.name, f"filler-{number}", "x" * 10_000)

    def kill_node(self) -> None:
        self.berlin.kill(node := random.randrange(3))
        self.ended.wait(1)
        self.berlin.start(node)

    def primary(self) -> DaxProxy:
        def leads(cache: DaxProxy) -> bool:
            with contextlib.suppress(OSError):
                return metric(cache, "stator_dax_cluster_primary ") == 1
            return False

        return next(filter(leads, self.caches), self.caches[0])

    def kill_primary(self) -> None:
        (primary := self.primary()).kill()
        self.ended.wait(1)
        primary.spawn()

    def freeze_primary(self) -> None:
        (primary := self.primary()).signal(signal.SIGSTOP)
        self.ended.wait(3)
        primary.signal(signal.SIGCONT)

    def cut(self, line: Line) -> None:
        line.drops_everything = True
        self.ended.wait(3)
        line.drops_everything = False

    def cut_node(self) -> None:
        self.cut(random.choice(self.lines[:3]))

    def cut_primary(self) -> None:
        self.cut(self.lines[3 + self.caches.index(self.primary())])

    def run(self, seconds: float, faults: list[Callable[[], None]]) -> History:
        in_berlin = [self.berlin.client(node=node, attempts=1) for node in range(3)]
        in_caches = [self.through(cache.url).client for cache in self.caches]
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            work = [
                pool.submit(self.write, KEYS[0::3], in_berlin),
                pool.submit(self.write, KEYS[1::3], in_berlin + in_caches),
                pool.submit(self.write, KEYS[2::3], [self.paris.db]),
                *(pool.submit(self.read, cache, PROMISED_SECONDS) for cache in self.caches),
                pool.submit(self.read, self.sidecar, PROMISED_SECONDS + SIDECAR_SECONDS),
                pool.submit(self.grow),
            ]
            try:
                end = time.monotonic() + seconds
                for fault in faults * 1_000:
                    if time.monotonic() > end:
                        break
                    time.sleep(4)
                    fault()
                time.sleep(max(4, end - time.monotonic()))
            finally:
                self.ended.set()
        for done in work:
            done.result()
        return self.history


@pytest.fixture
def stack() -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as opened:
        yield opened


def test_no_hit_lacks_a_write_that_is_older_than_a_second(stack: contextlib.ExitStack, tmp_path: Path) -> None:
    world = World(stack, tmp_path, ["--coherent"])
    faults = [world.kill_node, world.cut_primary, world.kill_primary, world.cut_node, world.freeze_primary]
    history = world.run(float(os.environ.get("STATOR_COHERENT_SECONDS", "30")), faults)
    assert history.stale_hits() == []
    origins = collections.Counter(origin for *_, origin in history.hits)
    print(origins, sum(map(len, history.applied.values())), "witnessed writes")
    assert {origin.split(" at ")[1] for origin in origins} == {"cache-0", "cache-1", "cache-2", "sidecar"}
    assert len(history.applied) == 2 * len(KEYS)
    assert sum(metric(node, "stator_partition_changes_total") for node in world.berlin.processes.values()) > 0

    # Nothing stays stale or paused once the faults have ended.
    for cache, key in itertools.product([*world.caches, world.sidecar], KEYS):
        table = world.through(cache.url)
        until(lambda table=table, key=key: is_current_hit(world.table, table, key))  # type: ignore[misc]


def is_current_hit(direct: Table, cached: Table, key: str) -> bool:
    with contextlib.suppress(*FAILURES):
        return cached.get(key) == (direct.get(key, ConsistentRead=True)[0], "hit")
    return False


@pytest.mark.long
def test_the_checker_catches_a_cache_that_is_not_coherent(stack: contextlib.ExitStack, tmp_path: Path) -> None:
    assert World(stack, tmp_path, ["--fresh-queries"]).run(10, []).stale_hits()
