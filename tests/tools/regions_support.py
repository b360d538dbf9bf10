"""What the tests of global tables share. All use one table, `TABLE`."""

import base64
import concurrent.futures
import contextlib
import os
import pathlib
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from cli_support import Stator
from harness import free_ports
from regions import Region, paired, until

TABLE = "things"
PORTS = iter(lambda: free_ports(1)[0], None)
Items = dict[str, str]
Json = dict[str, Any]


@pytest.fixture
def pair(tmp_path: pathlib.Path) -> Iterator[list[Region]]:
    """Berlin and Paris, without a table."""
    with paired(tmp_path, PORTS) as both:
        yield both


@pytest.fixture
def regions(tmp_path: pathlib.Path) -> Iterator[list[Region]]:
    """Berlin and Paris, with an empty global table that Berlin has created."""
    with paired(tmp_path, PORTS) as both:
        share_table(both)
        yield both


def share_table(regions: list[Region]) -> None:
    berlin, paris = regions
    berlin.create_table(TABLE)
    berlin.replicate(TABLE, paris)
    await_status(regions, "ACTIVE")


def stator(region: Region) -> Stator:
    key = dict.fromkeys(("AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), region.name)
    return Stator("--endpoint", region.url("api"), "--admin", region.url("admin"), **key)


def restart(region: Region) -> None:
    """Kills and starts the node of a Region that has only one."""
    region.kill(0)
    region.start(0)
    until(region.is_ready)


def described(region: Region) -> Json:
    return region.db.describe_table(TableName=TABLE)["Table"]


def local_status(region: Region) -> Json:
    """The state of the Region's own replica, as the admin API has it."""
    return region.admin("/v1/replication")["tables"][0]


def has_table(region: Region) -> bool:
    return TABLE in region.db.list_tables()["TableNames"]


def ttl_attribute(region: Region) -> str | None:
    return region.db.describe_time_to_live(TableName=TABLE)["TimeToLiveDescription"].get("AttributeName")


def enable_ttl(region: Region, attribute: str) -> None:
    specification = {"Enabled": True, "AttributeName": attribute}
    region.db.update_time_to_live(TableName=TABLE, TimeToLiveSpecification=specification)


def provisioned(write_units: int) -> Json:
    units = {"ReadCapacityUnits": 10_000, "WriteCapacityUnits": write_units}
    return {"BillingMode": "PROVISIONED", "ProvisionedThroughput": units}


def put_all(region: Region, items: Items) -> Items:
    for key, value in items.items():
        region.put(TABLE, key, value)
    return items


def small_items(prefix: str, count: int) -> Items:
    return {f"{prefix} {number}": prefix for number in range(count)}


def large_items(megabytes: int) -> Items:
    """Items of 200 KB that do not compress."""
    return {f"large {number}": base64.b64encode(os.urandom(150_000)).decode() for number in range(5 * megabytes)}


def differing_keys(region: Region, expected: Items) -> list[str]:
    return sorted({key for key, _ in region.items(TABLE).items() ^ expected.items()})


def await_items(regions: list[Region], expected: Items) -> None:
    def await_in(region: Region) -> None:
        until(
            lambda: region.items(TABLE) == expected,
            explain=lambda: (region.name, differing_keys(region, expected), region.link(TABLE)),
        )

    for region in regions:
        await_in(region)


def await_status(regions: list[Region], status: str) -> None:
    def statuses() -> set[str]:
        return {described(region)["TableStatus"] if has_table(region) else "absent" for region in regions}

    until(lambda: statuses() == {status}, explain=statuses)


def await_problem(region: Region, words: str) -> None:
    until(lambda: words in (region.link(TABLE).get("problem") or ""), explain=lambda: region.link(TABLE))


@contextlib.contextmanager
def writing(regions: list[Region]) -> Iterator[Items]:
    """Puts new items in all `regions` throughout the block, and collects the acknowledged ones. No write may fail."""
    done, acknowledged = threading.Event(), Items()

    def write(region: Region) -> None:
        while not done.wait(0.02):
            key = os.urandom(8).hex()
            region.put(TABLE, key, region.name)
            acknowledged[key] = region.name

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, region) for region in regions]
        try:
            until(lambda: len(set(acknowledged.copy().values())) == len(regions))
            yield acknowledged
        finally:
            done.set()
    for writer in writers:
        writer.result()
