"""Paired Regions are upgraded from release 0.3, one after the other."""

import os
import pathlib

import pytest
from regions import Region, await_active, cut, paired, until
from regions_support import (
    PORTS,
    TABLE,
    await_items,
    described,
    has_table,
    put_all,
    restart,
    share_table,
    small_items,
    stator,
    writing,
)

RELEASE = os.environ.get("STATOR_THIRD_RELEASE")
pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not RELEASE, reason="STATOR_THIRD_RELEASE must name the folder with the programs of 0.3"),
]


def run_the_release(region: Region) -> None:
    region.program = f"{RELEASE}/storage-node"


@pytest.mark.parametrize("first", [0, 1], ids=["source first", "replica first"])
def test_a_global_table_replicates_throughout_an_upgrade_and_then_drains(tmp_path: pathlib.Path, first: int) -> None:
    with paired(tmp_path, PORTS, prepare=run_the_release) as regions:
        berlin, paris = regions
        share_table(regions)
        items = put_all(berlin, small_items("berlin", 10)) | put_all(paris, small_items("paris", 10))
        await_items(regions, items)

        def check_both_directions(step: str) -> None:
            for region in regions:
                items.update(put_all(region, small_items(f"{region.name} after {step}", 3)))
                doomed = next(iter(items))
                region.db.delete_item(TableName=TABLE, Key={"pk": {"S": doomed}})
                del items[doomed]
            await_items(regions, items)
            await_active(TABLE, regions)
            assert [described(region)["TableStatus"] for region in regions] == ["ACTIVE", "ACTIVE"]

        order = (regions[first], regions[1 - first])
        for upgraded, other in (order, order[::-1]):
            upgraded.program = os.environ["STATOR_STORAGE_NODE"]
            with writing([other]) as meanwhile:
                restart(upgraded)
            items.update(meanwhile)
            check_both_directions(f"the upgrade of {upgraded.name}")

        assert "raise-formats" in stator(paris)("peer", "rotate", code=1).err
        for command in (("raise-formats", "--yes"), ("peer", "rotate")):
            for region in order:
                with writing(regions) as meanwhile:
                    stator(region)(*command)
                items.update(meanwhile)
                check_both_directions(f"{command[0]} in {region.name}")

        with cut(regions):
            items.update(put_all(paris, small_items("unsent", 10)))
            assert "stays DELETING" in stator(paris)("delete-table", TABLE, "--yes", code=1).err
        until(lambda: not has_table(paris))
        assert berlin.items(TABLE) == items
