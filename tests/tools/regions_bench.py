"""`cargo xtask bench regions`: latency, cost, catch-up and idle traffic of a global table, and a join under load.

Both Regions share this machine with the clients. It reads processor times from Linux's /proc.
"""

import argparse
import asyncio
import concurrent.futures
import contextlib
import itertools
import json
import os
import pathlib
import random
import re
import statistics
import tempfile
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

from botocore.awsrequest import AWSRequest
from regions import HOST, Region, cut, paired, until, unused_ports

CONNECTIONS = 32
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}


def request(region: Region, operation: str, body: object) -> bytes:
    data = json.dumps(body).encode()
    headers = {"X-Amz-Target": f"DynamoDB_20120810.{operation}", "Content-Type": "application/x-amz-json-1.0"}
    signed = region.signed(AWSRequest("POST", f"http://{HOST}/", headers, data), "dynamodb")
    head = "".join(f"{k}: {v}\r\n" for k, v in (signed | {"Host": HOST, "Content-Length": len(data)}).items())
    return f"POST / HTTP/1.1\r\n{head}\r\n".encode() + data


@contextlib.asynccontextmanager
async def connection(region: Region, number: int) -> AsyncIterator[Callable[[bytes], Awaitable[bytes]]]:
    reader, writer = await asyncio.open_connection(HOST, region.ports[number % len(region.ports)]["api"])

    async def call(data: bytes) -> bytes:
        writer.write(data)
        head = await reader.readuntil(b"\r\n\r\n")
        body = await reader.readexactly(int(re.findall(rb"(?i)content-length: (\d+)", head)[0]))
        assert head.startswith(b"HTTP/1.1 200"), body
        return body

    with contextlib.closing(writer):
        yield call


def item(key: str, size: int = 1000) -> dict[str, object]:
    return {"pk": {"S": key}, "v": {"S": os.urandom(size // 2).hex()}}


def processor_seconds(region: Region) -> float:
    fields = [
        pathlib.Path(f"/proc/{member.process.pid}/stat").read_text().split() for member in region.processes.values()
    ]
    return sum(int(own[13]) + int(own[14]) for own in fields) / os.sysconf("SC_CLK_TCK")


async def load(region: Region, table: str, seconds: float, rate: float | None = None) -> tuple[int, float]:
    """Puts items of 1 KB, as fast as possible without a `rate`. Returns their number, and the servers' µs for each."""
    # Twice as many values as keys, so that each write changes its item.
    keys = [[f"{number}-{at % 32}" for at in range(64)] for number in range(CONNECTIONS)]
    puts = [[request(region, "PutItem", {"TableName": table, "Item": item(key)}) for key in own] for own in keys]
    began, before = time.monotonic(), processor_seconds(region)

    async def write(number: int) -> int:
        count = 0
        async with connection(region, number) as call:
            while time.monotonic() < began + seconds:
                if rate:
                    await asyncio.sleep(began + (count * CONNECTIONS + number) / rate - time.monotonic())
                await call(puts[number][count % 64])
                count += 1
        return count

    count = sum(await asyncio.gather(*map(write, range(CONNECTIONS))))
    return count, (processor_seconds(region) - before) / count * 1e6


async def visibility(source: Region, other: Region, seconds: float, rate: float) -> list[float]:
    """Milliseconds from the acknowledgement of sample writes until an eventually consistent read elsewhere has them."""
    loaded, samples = asyncio.ensure_future(load(source, "global", seconds, rate)), []

    async def sample(number: int) -> None:
        async with connection(source, number) as put, connection(other, number) as get:
            while not loaded.done():
                await asyncio.sleep(random.random() / 10)
                key = os.urandom(8).hex()
                read = request(other, "GetItem", {"TableName": "global", "Key": {"pk": {"S": key}}})
                await put(request(source, "PutItem", {"TableName": "global", "Item": item(key)}))
                acknowledged = time.monotonic()
                while b"Item" not in await get(read):
                    assert time.monotonic() < acknowledged + 60
                    await asyncio.sleep(0.01)
                samples.append((time.monotonic() - acknowledged) * 1000)

    await asyncio.gather(loaded, *map(sample, range(3)))
    return samples


def await_caught_up(region: Region) -> None:
    until(lambda: (link := region.link("global"))["state"] == "Active" and link["lagSeconds"] < 1, 600)


def received(region: Region) -> int:
    texts = "".join(node["metrics"] for node in region.admin("/v1/metrics")["nodes"])
    return sum(map(int, re.findall(r"global_table_received_items_total\S* (\d+)", texts)))


def steady_state(regions: list[Region], seconds: int, rounds: int) -> None:
    berlin, paris = regions
    tables = {"plain": {}, "stream": {"StreamSpecification": STREAM}, "global": {}}
    for table, settings in tables.items():
        berlin.create_table(table, **settings)
    berlin.replicate("global", paris)
    time.sleep(2)
    before = berlin.line.carried_bytes + paris.line.carried_bytes
    time.sleep(10)
    print(f"idle: {(berlin.line.carried_bytes + paris.line.carried_bytes - before) / 10:.0f} bytes a second, both ways")
    with cut(regions):
        backlog, _ = asyncio.run(load(berlin, "global", seconds * rounds))
        before = berlin.line.carried_bytes
    full = backlog / seconds / rounds
    until(lambda: berlin.line.carried_bytes > before)
    began = time.monotonic()
    until(lambda: received(paris) >= backlog or time.sleep(0.2), 600)
    drained = backlog / (time.monotonic() - began)
    print(
        f"full rate: {full:.0f} writes a second; their backlog drains at {drained:.0f}, {drained / full:.1f} times that"
    )
    # A saturated machine batches more, which hides costs. The lower rate shows them.
    for divisor in (2, 8):
        costs: dict[str, list[float]] = {table: [] for table in tables}
        for _, table in itertools.product(range(rounds), tables):
            costs[table].append(asyncio.run(load(berlin, table, seconds, full / divisor))[1])
        medians = ", ".join(f"{statistics.median(own):.0f} {table}" for table, own in costs.items())
        print(f"writer's CPU µs at 1/{divisor} of the rate: {medians}")
    report_visibility("shared CPUs", regions, seconds * rounds * 4, full / 2)
    with separate_cpus(regions):
        written, _ = asyncio.run(load(berlin, "global", seconds * rounds))
        report_visibility("separate CPUs", regions, seconds * rounds * 4, written / seconds / rounds / 2)


def report_visibility(setting: str, regions: list[Region], seconds: int, rate: float) -> None:
    berlin, paris = regions
    await_caught_up(paris)
    samples = asyncio.run(visibility(berlin, paris, seconds, rate))
    percentiles = statistics.quantiles(samples, n=100)
    figures = f"median {percentiles[49]:.0f} ms, 99 % {percentiles[98]:.0f} ms, {len(samples)} samples"
    print(f"visible at half rate ({rate:.0f} a second), {setting}: {figures}")


@contextlib.contextmanager
def separate_cpus(regions: list[Region]) -> Iterator[None]:
    """Gives the writing Region half of the CPUs. The other Region and the clients share the rest."""
    cpus = sorted(os.sched_getaffinity(0))
    writers, readers = ([member.process.pid for member in region.processes.values()] for region in regions)

    def pin(pids: list[int], allowed: list[int]) -> None:
        for thread in (thread for pid in pids for thread in os.listdir(f"/proc/{pid}/task")):
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread), allowed)

    pin(writers, cpus[: (len(cpus) + 1) // 2])
    pin([*readers, os.getpid()], cpus[len(cpus) // 2 :])
    yield
    pin([*writers, *readers, os.getpid()], cpus)


async def fill(region: Region, items: int) -> None:
    batches = iter(range(0, items, 25))

    async def write(number: int) -> None:
        async with connection(region, number) as call:
            for first in batches:
                puts = [{"PutRequest": {"Item": item(str(key), 100)}} for key in range(first, min(first + 25, items))]
                rest = {"large": puts}
                while rest:
                    answer = await call(request(region, "BatchWriteItem", {"RequestItems": rest}))
                    rest = json.loads(answer).get("UnprocessedItems")

    await asyncio.gather(*map(write, range(CONNECTIONS)))


async def checksum(region: Region) -> tuple[int, int]:
    count, total, page = 0, 0, {}
    async with connection(region, 0) as call:
        while not page or "LastEvaluatedKey" in page:
            scan = {"TableName": "large", "ConsistentRead": True, "ExclusiveStartKey": page.get("LastEvaluatedKey")}
            page = json.loads(await call(request(region, "Scan", scan)))
            count += page["Count"]
            total += sum(hash((held["pk"]["S"], held["v"]["S"])) for held in page["Items"])
    return count, total


def join(regions: list[Region], items: int) -> None:
    berlin, paris = regions
    berlin.create_table("large")
    asyncio.run(fill(berlin, items))
    done, began = threading.Event(), time.monotonic()

    def overwrite(region: Region) -> None:
        until(lambda: region.link("large"))
        while not done.wait(0.01):
            region.put("large", str(random.randrange(items)), region.name)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writers = pool.map(overwrite, regions)
        try:
            berlin.replicate("large", paris, 4 * 3600)
        finally:
            done.set()
        list(writers)
    seconds = time.monotonic() - began
    time.sleep(5)
    one, other = (asyncio.run(checksum(region)) for region in regions)
    assert one == other and one[0] == items, (one, other)
    nodes = len(berlin.ports)
    print(f"a replica of {items} items of 100 bytes under writes, {nodes=}: active after {seconds:.0f} s, and equal")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for flag in ("--seconds", "--rounds", "--items"):
        parser.add_argument(flag, type=int, required=True)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, paired(pathlib.Path(folder), unused_ports(31000), nodes=3) as regions:
        steady_state(regions, options.seconds, options.rounds)
        join(regions, options.items // 50)
    # Six nodes would write six copies of the large table to one disk.
    with tempfile.TemporaryDirectory() as folder, paired(pathlib.Path(folder), unused_ports(31000)) as regions:
        join(regions, options.items)


if __name__ == "__main__":
    main()
