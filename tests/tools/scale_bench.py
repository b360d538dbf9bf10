"""`cargo xtask bench large`, `nodes`, `growth` and `classes`. docs/internals/benchmarks.md has the results."""

import argparse
import contextlib
import functools
import itertools
import math
import os
import pathlib
import random
import re
import shutil
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator

from regions import Region, until, unused_ports
from scale_support import (
    Load,
    Request,
    back_up,
    cluster,
    finish_import,
    folder_bytes,
    join_spares,
    key_of,
    processor_seconds,
    random_text,
    slowly,
    start_import,
    value_length,
    write_files,
)

PORTS = unused_ports(21_000)
HOURS = 4 * 3600
MIB = 1 << 20
TABLE = "items"
#: Requests a second for each node, in `nodes` and `growth`.
RATE = 100


def get(items: int, table: str = TABLE) -> Request:
    return "GetItem", {"TableName": table, "Key": {"pk": {"S": key_of(random.randrange(items))}}}


def put(items: int, item_bytes: int, table: str = TABLE) -> Request:
    item = {"pk": {"S": key_of(random.randrange(items))}, "v": {"S": random_text(value_length(item_bytes))}}
    return "PutItem", {"TableName": table, "Item": item}


def mixed(items: int, table: str = TABLE) -> Request:
    """Half writes of 1 KB, half strongly consistent reads."""
    operation, members = get(items, table)
    return put(items, 1000, table) if random.getrandbits(1) else (operation, members | {"ConsistentRead": True})


def micros(region: Region, request: Callable[[], Request], seconds: float, rate: float = math.inf) -> list[float]:
    """The processor time of each node, divided by all requests."""
    load, before = Load(region, list(region.processes) * 32), processor_seconds(region)
    end = time.monotonic() + seconds
    load.run(request, rate, lambda: time.monotonic() < end)
    assert load.failed == 0, f"{load.failed} of {load.sent} requests failed"
    assert rate == math.inf or load.sent > 0.9 * rate * seconds, "the machine is too slow for the rate"
    return [
        (after - earlier) * 1e6 / load.sent for earlier, after in zip(before, processor_seconds(region), strict=True)
    ]


def settle(region: Region) -> None:
    """Waits for the end of compactions."""
    before = -math.inf
    while (now := sum(processor_seconds(region))) - before > 1:
        before = now
        time.sleep(4)


def fill(region: Region, items: int, item_bytes: int, tables: list[str]) -> None:
    files = write_files(region, "input", items, item_bytes, 16 * MIB // item_bytes)
    with timed(f"import of {items * len(tables)} items"):
        for table in tables:
            assert finish_import(region, start_import(region, "input", table), HOURS) == items
    shutil.rmtree(files)
    with timed("compactions"):
        settle(region)


@contextlib.contextmanager
def timed(what: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    print(f"{what}: {time.monotonic() - began:.1f} s")


@contextlib.contextmanager
def meanwhile(work: Callable[[threading.Event], None]) -> Iterator[None]:
    """Runs `work` on a thread. It has to end when its event is set."""
    ended = threading.Event()
    thread = threading.Thread(target=work, args=(ended,))
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


@contextlib.contextmanager
def limited_program(script: pathlib.Path, limit_bytes: int) -> Iterator[str]:
    """A script that runs the node in a cgroup of its own. It needs root."""
    command, groups = f'"{os.environ["STATOR_STORAGE_NODE"]}" "$@"', pathlib.Path("/proc/self/cgroup").read_text()
    with contextlib.ExitStack() as stack:
        if own := re.search(r":memory:/(.*)", groups):
            group = pathlib.Path("/sys/fs/cgroup/memory", own[1], f"stator-{script.name}-{os.getpid()}")
            group.mkdir()
            stack.callback(group.rmdir)
            (group / "memory.limit_in_bytes").write_text(str(limit_bytes))
            script.write_text(f"#!/bin/sh\necho $$ > {group}/cgroup.procs && exec {command}\n")
        else:
            script.write_text(f"#!/bin/sh\nexec systemd-run --quiet --scope -p MemoryMax={limit_bytes} {command}\n")
        script.chmod(0o755)
        yield str(script)


def restart(region: Region) -> None:
    region.kill(0)
    region.start(0)
    until(region.is_ready, 600)


def watch_memory(region: Region, ended: threading.Event) -> None:
    peak = 0
    while not ended.wait(0.2):
        with contextlib.suppress(KeyError, OSError, IndexError):
            status = pathlib.Path(f"/proc/{region.processes[0].process.pid}/status").read_text()
            peak = max(peak, int(status.split("RssAnon:")[1].split()[0]))
    print(f"  anonymous memory, at most: {peak >> 10} MiB")


def has_count(region: Region, items: int) -> bool:
    return bool(region.db.describe_table(TableName=TABLE)["Table"]["ItemCount"] == items)


def large(folder: pathlib.Path, options: argparse.Namespace) -> None:
    with contextlib.ExitStack() as stack:
        sides: list[tuple[Region, int]] = []
        for name, items in [("few", 1_000_000), ("many", options.items)]:
            program = stack.enter_context(limited_program(folder / f"{name}.sh", 1024 * MIB))
            region = stack.enter_context(cluster(folder / name, PORTS, 1))
            region.program = program
            restart(region)
            with meanwhile(functools.partial(watch_memory, region)):
                fill(region, items, 100, [TABLE])
                with timed("restart after a kill"):
                    restart(region)
            with timed("exact ItemCount, and the end of background work"):
                slowly(functools.partial(has_count, region, items), HOURS)
                settle(region)
            engine, log = (folder_bytes(region.folder / "node-0" / part) for part in ["engine", "log"])
            print(f"engine: {engine // MIB} MiB, {engine / items / 100:.2f} times the items; log: {log // MIB} MiB")
            sides.append((region, items))
        requests: dict[str, Callable[[int], Request]] = {"GetItem": get, "PutItem": lambda items: put(items, 100)}
        for name, request in requests.items():
            with meanwhile(functools.partial(watch_memory, region)):
                rounds = [
                    [micros(side, functools.partial(request, items), options.seconds)[0] for side, items in sides]
                    for _ in range(options.rounds + 1)
                ]
                # The first round fills the caches.
                report(name, rounds[1:])
        with meanwhile(functools.partial(watch_memory, region)), timed("backup"):
            back_up(region, TABLE, HOURS)


def report(name: str, rounds: list[list[float]]) -> None:
    first, second = (statistics.median(side) for side in zip(*rounds, strict=True))
    ratios = [second / first for first, second in rounds]
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    print(f"{name}: {first:.0f} and {second:.0f} µs; ratio {statistics.median(ratios):.2f} ({spread})")


def nodes(folder: pathlib.Path, options: argparse.Namespace) -> None:
    with cluster(folder / "three", PORTS, 3) as three, cluster(folder / "nine", PORTS, 9) as nine:
        for region in [three, nine]:
            fill(region, 10_000, 1000, [TABLE])
        rounds = [
            [micros(side, lambda: mixed(10_000), options.seconds, RATE * len(side.ports)) for side in [three, nine]]
            for _ in range(options.rounds + 1)
        ][1:]
    report("a request on three and on nine nodes", [[sum(side) for side in both] for both in rounds])
    each = [sum(node) for node in zip(*(of_nine for _, of_nine in rounds), strict=True)]
    print(f"the busiest of nine nodes, to their mean: {max(each) / statistics.mean(each):.2f}")


def bytes_by_node(region: Region, tables: list[str]) -> list[int] | None:
    """The bytes of items on each node. `None` while a partition or replica moves, or a partition is not measured."""
    layouts = [region.admin(f"/v1/tables/{table}/partitions") for table in tables]
    partitions = [partition for layout in layouts for partition in layout["partitions"]]
    status = region.admin("/v1/cluster")
    is_moving = status.get("moves") or any(layout.get("changes") for layout in layouts)
    if is_moving or status["underReplicatedGroups"] or any("sizeBytes" not in one for one in partitions):
        return None
    voters = {group["groupId"]: [voter["name"] for voter in group["voters"]] for group in status["groups"]}
    return [
        sum(one["sizeBytes"] for one in partitions if node["name"] in voters.get(one["group"], []))
        for node in status["nodes"]
    ]


def is_balanced(region: Region, tables: list[str]) -> bool:
    """Whether each node is within a quarter of the mean, as ADR 0098 promises."""
    sizes = bytes_by_node(region, tables)
    if sizes is None or len(sizes) < len(region.ports):
        return False
    mean = statistics.mean(sizes)
    return all(abs(size - mean) <= mean / 4 for size in sizes)


def growth(folder: pathlib.Path, options: argparse.Namespace) -> None:
    tables = [f"{TABLE}-{number}" for number in range(6)]
    items = options.items // 5 // len(tables)
    # Partitions move only if nodes differ by half of a full partition, which is 5 GiB by default.
    # With this limit the tables weigh as much as 60 GiB do with the default.
    limit = {"STATOR_PARTITION_SIZE_BYTES": str(items * 1000)}
    with cluster(folder / "cluster", PORTS, 3, spare=3, **limit) as region:
        fill(region, items, 1000, tables)
        load = Load(region, [0, 1, 2] * 32)

        def clients(ended: threading.Event) -> None:
            load.run(lambda: mixed(items, random.choice(tables)), 3 * RATE, lambda: not ended.is_set())

        before = sum(processor_seconds(region))
        with meanwhile(clients), timed("from three nodes to six"):
            join_spares(region)
            slowly(lambda: is_balanced(region, tables), HOURS, pause_max=1)
        used = sum(processor_seconds(region)) - before
        print(f"the nodes used {used:.0f} s of processor time")
        engines = [folder_bytes(region.folder / f"node-{node}/engine") // MIB for node in region.processes]
        print(f"MiB in each node's engine: {engines}")
        assert load.failed == 0, f"{load.failed} of {load.sent} requests failed"


def classes(folder: pathlib.Path, options: argparse.Namespace) -> None:
    manual = pathlib.Path(__file__).parents[2] / "docs"
    text = "".join(page.read_text() for page in sorted(manual.rglob("*.md"))).encode("ascii", "ignore").decode()
    length, items = value_length(4000), 100_000

    def write(numbers: Iterator[int]) -> Request:
        start = random.randrange(len(text) - length)
        return "PutItem", {
            "TableName": TABLE,
            "Item": {"pk": {"S": key_of(next(numbers))}, "v": {"S": text[start : start + length]}},
        }

    for name in ["STANDARD", "STANDARD_INFREQUENT_ACCESS"]:
        with cluster(folder / name, PORTS, 1) as region:
            region.create_table(TABLE, TableClass=name)
            load = Load(region, [0] * 32)
            load.run(functools.partial(write, itertools.count()), math.inf, lambda: load.sent < items)  # noqa: B023
            assert load.failed == 0
            settle(region)
            written = processor_seconds(region)[0] * 1e6 / items
            space = folder_bytes(region.folder / "node-0/engine/trees/items") / items / 4000
            read = statistics.median(
                micros(region, lambda: get(items), options.seconds)[0] for _ in range(options.rounds)
            )
            print(f"{name}: disk space {space:.2f} times the items, PutItem {written:.0f} µs, GetItem {read:.0f} µs")


def main() -> None:
    subjects = {subject.__name__: subject for subject in [large, nodes, growth, classes]}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("subject", choices=subjects)
    parser.add_argument("--items", type=int, default=10_000_000)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="stator-bench-") as folder:
        try:
            subjects[options.subject](pathlib.Path(folder), options)
        except BaseException:
            for log in pathlib.Path(folder).glob("*/*.log"):
                print(log, log.read_text()[-2000:], file=sys.stderr)
            raise


if __name__ == "__main__":
    main()
