"""What a copy or a backlog costs local writers, and what the status says about changes that have not arrived."""

import contextlib
from collections.abc import Iterator

import pytest
import regions_support
import relay
from regions import HOST, Region, cut, until
from regions_support import (
    PORTS,
    TABLE,
    await_items,
    await_problem,
    await_status,
    described,
    differing_keys,
    large_items,
    provisioned,
    put_all,
    share_table,
    stator,
)

pytestmark = pytest.mark.extended

pair, regions = regions_support.pair, regions_support.regions
# Their burst capacity is 1.5 MB.
FEW_UNITS = 5


def write_within_capacity(region: Region) -> None:
    without_retries = region.client(attempts=1)
    for number in range(FEW_UNITS - 1):
        without_retries.put_item(TableName=TABLE, Item={"pk": {"S": f"local {number}"}})


def test_a_first_copy_takes_no_capacity_from_local_writers(pair: list[Region]) -> None:
    berlin, paris = pair
    berlin.create_table(TABLE, **provisioned(10_000))
    items = put_all(berlin, large_items(megabytes=3))
    berlin.db.update_table(TableName=TABLE, **provisioned(FEW_UNITS))
    await_status([berlin], "ACTIVE")
    berlin.replicate(TABLE, paris)
    await_status([paris], "ACTIVE")
    assert described(paris)["ProvisionedThroughput"]["WriteCapacityUnits"] == FEW_UNITS
    assert not differing_keys(paris, items)
    write_within_capacity(paris)


def test_a_backlog_takes_no_capacity_from_local_writers(pair: list[Region]) -> None:
    berlin, paris = pair
    berlin.create_table(TABLE, **provisioned(10_000))
    berlin.replicate(TABLE, paris)
    await_status(pair, "ACTIVE")
    with cut(pair):
        items = put_all(berlin, large_items(megabytes=3))
        # This makes the backlog as large, relative to the capacity, as that of a long outage.
        paris.db.update_table(TableName=TABLE, **provisioned(FEW_UNITS))
    await_items([paris], items)
    assert described(paris)["ProvisionedThroughput"]["WriteCapacityUnits"] == FEW_UNITS
    write_within_capacity(paris)


@contextlib.contextmanager
def line_to(source: Region, caller: Region) -> Iterator[relay.Line]:
    """Routes the calls of `caller` through a line whose bandwidth a test can limit."""
    line, port = relay.Line(), next(PORTS)
    with contextlib.closing(relay.Relays()) as relays:
        relays.add(port, int(source.line.address.rpartition(":")[2]), line)
        caller.admin("/v1/peers", source.identity() | {"address": f"{HOST}:{port}"})
        yield line


@pytest.mark.parametrize("megabits", [32, pytest.param(3.5, marks=pytest.mark.long)])
def test_a_backlog_crosses_a_thin_line_once_and_a_wait_ends_after_it(pair: list[Region], megabits: float) -> None:
    berlin, paris = pair
    with line_to(berlin, paris) as line:
        share_table(pair)
        with cut([berlin]):
            # Twice the largest page.
            items = put_all(berlin, large_items(megabytes=16))
            await_problem(paris, "berlin-1 is unreachable")
            stator(paris)("replica", "status", TABLE, "--wait", 1, code=3)
            line.megabits, line.carried_bytes = megabits, 0
        stator(paris)("replica", "status", TABLE, "--wait", 80)
        # No further page can arrive while the items are read.
        line.drops_everything = True
        assert not differing_keys(paris, items)
        assert line.carried_bytes < 32e6


def test_a_region_reports_that_its_own_writes_cannot_leave(regions: list[Region]) -> None:
    berlin, paris = regions

    def replica() -> dict[str, str]:
        return described(berlin)["Replicas"][0]

    with cut([berlin]):
        berlin.put(TABLE, "stuck", "berlin")
        until(lambda: replica()["ReplicaStatus"] == "UPDATING", explain=replica)
        problem = "paris-1 does not receive the changes of this Region"
        assert problem in replica()["ReplicaStatusDescription"]
        await_problem(berlin, problem)
        assert problem in stator(berlin)("replica", "status", TABLE, code=3).out
        assert described(berlin)["TableStatus"] == "ACTIVE"
        paris.put(TABLE, "passes", "paris")
        await_items([berlin], {"stuck": "berlin", "passes": "paris"})
    stator(berlin)("replica", "status", TABLE, "--wait", 80)
    until(lambda: replica()["ReplicaStatus"] == "ACTIVE", explain=replica)
    assert "ReplicaStatusDescription" not in replica()
    await_items(regions, {"stuck": "berlin", "passes": "paris"})
