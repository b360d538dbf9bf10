"""`cargo xtask bench trigger`: latency to an idle handler, the cost of an idle worker, and the rate of one worker.

Three nodes, the worker, the handler and the writers share this machine. It reads processor times from Linux's /proc.
"""

import argparse
import asyncio
import contextlib
import os
import pathlib
import queue
import random
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator

from regions import Region, paired, until, unused_ports
from regions_bench import load, processor_seconds
from trigger_support import STREAM, Answer, serving


class Counter:
    """A handler that counts records without parsing them."""

    def __init__(self) -> None:
        self.records, self.lock = 0, threading.Lock()

    def handle(self, body: bytes) -> Answer:
        with self.lock:
            self.records += body.count(b'"eventID"')
        return Answer()

    def wait_for(self, records: int) -> None:
        until(lambda: self.records >= records, 600)


@contextlib.contextmanager
def clusters(folder: str, ports: Iterator[int], *names: str) -> Iterator[list[Region]]:
    """Each has three nodes and the table `idle`."""
    with paired(pathlib.Path(folder), ports, nodes=3, names=names) as regions:
        for region in regions:
            region.create_table("idle", StreamSpecification=STREAM)
            region.db.get_waiter("table_exists").wait(TableName="idle", WaiterConfig={"Delay": 1})
        yield regions


@contextlib.contextmanager
def worker(region: Region, table: str, url: str, *flags: str) -> Iterator[int]:
    """Gives its process id. Each call makes a new trigger."""
    command = [os.environ["STATOR_CLI"], "trigger", "run", os.urandom(4).hex(), "--table", table, "--url", url, *flags]
    command += ["--endpoint", region.url("api"), "--region", region.name]
    key = {"AWS_ACCESS_KEY_ID": region.key[0], "AWS_SECRET_ACCESS_KEY": region.key[1]}
    log = region.folder / "worker.log"
    with log.open("w") as output, subprocess.Popen(command, env=key, stderr=output) as process:
        try:
            until(lambda: "is ready" in log.read_text(), explain=log.read_text)
            yield process.pid
        finally:
            process.terminate()


def worker_seconds(pid: int) -> float:
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def idle(regions: list[Region], seconds: int) -> None:
    """Two clusters run at once and take turns with the worker, because idle cost drifts by more than the effect."""
    with_worker, without, own = 0.0, 0.0, 0.0
    percent = 100 / seconds / len(regions)
    for region, other in (regions, regions[::-1]):
        with serving(lambda _: Answer()) as url, worker(region, "idle", url) as pid:
            time.sleep(5)
            before = processor_seconds(region), processor_seconds(other), worker_seconds(pid)
            time.sleep(seconds)
            with_worker += (processor_seconds(region) - before[0]) * percent
            without += (processor_seconds(other) - before[1]) * percent
            own += (worker_seconds(pid) - before[2]) * percent
    print(f"idle, % of a core: the worker {own:.2f}; three nodes {with_worker:.2f}, and {without:.2f} without it")


def latency(region: Region, seconds: int) -> None:
    arrivals: queue.Queue[float] = queue.Queue(1000)

    def handle(_: bytes) -> Answer:
        arrivals.put(time.monotonic())
        return Answer()

    with serving(handle) as url, worker(region, "idle", url):
        time.sleep(2)
        samples, deadline = list[float](), time.monotonic() + seconds
        while time.monotonic() < deadline:
            time.sleep(0.1 + random.random() / 5)
            sent = time.monotonic()
            region.put("idle", os.urandom(8).hex(), "v")
            samples.append((arrivals.get(timeout=60) - sent) * 1000)
    median, most = statistics.median(samples), max(samples)
    print(f"from sending a write to the handler: median {median:.0f} ms, at most {most:.0f} ms, {len(samples)} samples")


def rate(region: Region, seconds: int) -> None:
    region.create_table("busy", StreamSpecification=STREAM)
    region.db.get_waiter("table_exists").wait(TableName="busy", WaiterConfig={"Delay": 1})
    backlog, _ = asyncio.run(load(region, "busy", seconds))
    print(f"full rate without a trigger: {backlog / seconds:.0f} writes of 1 KB a second")
    counter = Counter()
    with serving(counter.handle) as url, worker(region, "busy", url, "--starting-position=TRIM_HORIZON") as pid:
        began, first = time.monotonic(), counter.records
        counter.wait_for(backlog)
        drained, cost = (backlog - first) / (time.monotonic() - began), worker_seconds(pid) / backlog * 1e6
        print(f"one worker drains that backlog at {drained:.0f} records a second, with {cost:.0f} µs of CPU for each")
        written, _ = asyncio.run(load(region, "busy", seconds))
        ended = time.monotonic()
        counter.wait_for(backlog + written)
        behind = time.monotonic() - ended
        print(f"full rate with the worker: {written / seconds:.0f} a second; the last arrives {behind:.2f} s later")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for flag in ("--seconds", "--rounds"):
        parser.add_argument(flag, type=int, required=True)
    options = parser.parse_args()
    seconds, ports = options.seconds * options.rounds, unused_ports(31000)
    with tempfile.TemporaryDirectory() as folder, clusters(folder, ports, "berlin-1", "paris-1") as regions:
        idle(regions, seconds * 4)
    with tempfile.TemporaryDirectory() as folder, clusters(folder, ports, "berlin-1") as (region,):
        latency(region, seconds * 2)
        rate(region, seconds)


if __name__ == "__main__":
    main()
