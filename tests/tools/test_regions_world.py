"""Replication between Regions with a half-broken node or a wrong clock."""

import contextlib
import pathlib
import urllib.error
import urllib.request

import pytest
import regions_support
import relay
from regions import HOST, Region, await_active, paired, until
from regions_support import PORTS, TABLE, await_items, await_problem, put_all, restart, share_table, small_items
from world import eventually, faked_clock, set_clock

pytestmark = pytest.mark.extended

regions = regions_support.regions
DAY_SECONDS = 24 * 60 * 60


def is_ready(region: Region, node: int) -> bool:
    try:
        with urllib.request.urlopen(region.url("ops", node) + "/readyz", timeout=30):
            return True
    except urllib.error.HTTPError:
        return False


@pytest.mark.long
def test_changes_leave_a_region_although_one_of_its_nodes_cannot_answer(tmp_path: pathlib.Path) -> None:
    incoming = relay.Line()

    def relay_calls_to_the_last_node(region: Region) -> None:
        if region.name == "berlin-1":
            region.called_ports[2] = next(PORTS)
            relays.add(region.called_ports[2], region.ports[2]["rpc"], incoming)

    with (
        contextlib.closing(relay.Relays()) as relays,
        paired(tmp_path, PORTS, nodes=3, prepare=relay_calls_to_the_last_node) as regions,
    ):
        berlin, paris = regions
        share_table(regions)
        incoming.drops_everything = True
        until(lambda: not is_ready(berlin, 2))
        # After a pairing, calls begin at the first address.
        addresses = ",".join(f"{HOST}:{ports['replication']}" for ports in reversed(berlin.ports))
        paris.admin("/v1/peers", eventually(berlin.identity) | {"address": addresses})
        berlin.line.is_cut = True
        await_items([paris], eventually(lambda: put_all(berlin, small_items("berlin", 20))))


def test_a_node_that_has_started_days_ahead_replicates_once_its_clock_is_corrected(regions: list[Region]) -> None:
    berlin, paris = regions
    set_clock(paris.folder, 2 * DAY_SECONDS)
    paris.environment = faked_clock(paris.folder)
    restart(paris)
    await_problem(berlin, "certificate not valid yet")
    items = put_all(berlin, small_items("berlin", 3))

    set_clock(paris.folder, 0)
    # The node accepts signatures again once it has the right time.
    until(lambda: paris.link(TABLE))
    items |= put_all(paris, small_items("paris", 3))
    await_items(regions, items)
    await_active(TABLE, regions)
