"""A deleted replica hands its writes over before it goes."""

import time

import pytest
import regions_support
from botocore.exceptions import ClientError
from regions import Region, cut, until
from regions_support import (
    TABLE,
    Items,
    await_items,
    await_status,
    described,
    has_table,
    local_status,
    put_all,
    restart,
    small_items,
    stator,
)

pytestmark = pytest.mark.extended

regions = regions_support.regions
RECEIPT_EVERY_SECONDS = 2


def fetch_a_receipt(region: Region, other: Region) -> Items:
    """Has `other` confirm how far it has fetched, which `region` needs to count its unsent writes during a cut.

    No status shows a receipt. It comes with the first fetch that begins after the interval. Returns the items written.
    """
    time.sleep(RECEIPT_EVERY_SECONDS)
    items = Items()
    for key in ("ends the open fetch", "ends the next fetch"):
        items |= put_all(other, {key: other.name})
        await_items([region], items)
    return items


def test_a_deleted_replica_that_is_cut_off_stays_until_its_writes_have_arrived(regions: list[Region]) -> None:
    berlin, paris = regions
    shared = fetch_a_receipt(paris, berlin)
    with cut(regions):
        unsent = put_all(paris, small_items("unsent", 20))
        refusal = stator(paris)("delete-table", TABLE, "--yes", code=1).err
        assert "stays DELETING" in refusal
        assert "Up to 20 writes are at stake" in refusal, refusal
        assert next(iter(unsent)) in stator(paris)("export", TABLE).out
        assert f"stator replica force {TABLE}" in stator(paris)("replica", "status", TABLE, code=3).out
        restart(paris)
        assert described(paris)["TableStatus"] == "DELETING"
        until(lambda: local_status(paris).get("unsentWrites") == 20, explain=lambda: local_status(paris))
        with pytest.raises(ClientError, match="ResourceNotFoundException.*is being deleted"):
            paris.put(TABLE, "late", "paris")
        assert (berlin.items(TABLE), paris.items(TABLE)) == (shared, shared | unsent)
    until(lambda: not has_table(paris))
    assert berlin.items(TABLE) == shared | unsent
    until(lambda: described(berlin)["Replicas"] == [])


def test_force_gives_up_the_writes_that_it_has_counted(regions: list[Region]) -> None:
    berlin, paris = regions
    sent = put_all(paris, small_items("sent", 5))
    await_items(regions, sent)
    stator(paris)("replica", "force", TABLE, "--yes", code=1)
    with cut([paris]):
        put_all(paris, small_items("unsent", 20))
        paris.db.delete_table(TableName=TABLE)
        until(lambda: has_table(paris) and local_status(paris).get("unsentWrites") == 20)
        assert "--yes" in stator(paris)("replica", "force", TABLE, code=1).err
        assert described(paris)["TableStatus"] == "DELETING"
        assert "up to 20 writes" in stator(paris)("replica", "force", TABLE, "--yes").err
        until(lambda: not has_table(paris))
    until(lambda: described(berlin)["Replicas"] == [])
    assert berlin.items(TABLE) == sent


@pytest.mark.long
def test_detach_keeps_a_deleted_replica_that_cannot_drain(regions: list[Region]) -> None:
    _, paris = regions
    with cut(regions):
        unsent = put_all(paris, small_items("unsent", 3))
        paris.db.delete_table(TableName=TABLE)
        stator(paris)("replica", "detach", TABLE)
        await_status([paris], "ACTIVE")
        later = put_all(paris, small_items("later", 1))
        assert paris.items(TABLE) == unsent | later


@pytest.mark.long
def test_a_replica_that_another_region_deletes_under_writes_loses_none(regions: list[Region]) -> None:
    berlin, paris = regions
    for region in regions:
        region.line.delay = 0.25
    acknowledged = put_all(paris, small_items("before", 1))
    berlin.db.update_table(TableName=TABLE, ReplicaUpdates=[{"Delete": {"RegionName": paris.name}}])

    def is_refused() -> bool:
        try:
            acknowledged.update(put_all(paris, {str(len(acknowledged)): "meanwhile"}))
        except paris.db.exceptions.ResourceNotFoundException:
            return True
        return False

    until(is_refused)
    until(lambda: not has_table(paris) and described(berlin)["Replicas"] == [])
    assert berlin.items(TABLE) == acknowledged
