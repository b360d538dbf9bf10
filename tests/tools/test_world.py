"""Real nodes in a slow, wrong or moved world. `storage-node/sim/src/world.rs` has many more, in simulated time."""

import datetime
import os
import pathlib
import shutil
import subprocess
import time
from collections.abc import Iterator

import pytest
from harness import files_in, free_ports
from relay import HOST, Line
from world import Machine, World, eventually, new_table, peers_of, world_in

pytestmark = pytest.mark.extended


@pytest.fixture
def world(tmp_path: pathlib.Path) -> Iterator[World]:
    with world_in(tmp_path) as made:
        yield made


def founded(world: World) -> tuple[list[Machine], str]:
    nodes = world.three()
    for node in nodes:
        node.start(peers_of(nodes))
    return nodes, new_table(nodes)


def grown(world: World) -> tuple[list[Machine], str]:
    """A cluster that has begun with one node, so that the catalog has the addresses."""
    nodes = world.three()
    for count, node in enumerate(nodes, 1):
        node.start(peers_of(nodes[:count]), f"--address={node.address}")
        eventually(node.is_ready)
    return nodes, new_table(nodes)


def leaders(asked: Machine) -> set[str]:
    return {group["leader"] for group in asked.status()["groups"]}


@pytest.mark.long
def test_a_restore_has_every_write_after_the_clock_was_ahead(world: World) -> None:
    node, store = world.machine("n1"), world.folder / "store"
    store.mkdir()
    flags = [f"--backup-store=file://{store}", "--archive-seconds=1"]
    node.start(peers_of([node]), *flags, fakes_time=True)
    table = new_table([node])
    on = {"PointInTimeRecoveryEnabled": True}
    eventually(lambda: node.client.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=on))
    time.sleep(6)
    node.set_clock(240)
    time.sleep(3)
    node.put(table, range(20, 40))
    node.set_clock(0)
    time.sleep(3)
    node.put(table, range(40, 100))
    during = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")

    node.stator("restore", "latest", "--from", table)
    assert node.count("latest") == 100
    assert "cannot be told apart" in node.stator("restore", "then", "--from", table, "--at", during, code=1).err
    assert "in the future" in node.findings()
    node.stator("backup", table)
    eventually(lambda: node.client.list_backups()["BackupSummaries"][0]["BackupStatus"] == "AVAILABLE")

    location = node.status()["backupStore"]["location"]
    eventually(lambda: files_in(store, "clock.json"))
    node.kill()
    successor = world.machine("n1")
    successor.start(peers_of([successor]), *flags)
    eventually(lambda: successor.is_ready() and successor.findings() == "")
    assert "cannot be told apart" in successor.stator("recover", location, "--at", during, code=1).err
    # The table `latest` has no backup. The other one's backup is its newest state if the node died before an upload.
    assert f"{table}  from its " in successor.stator("recover", location, code=None).out
    assert eventually(lambda: successor.count(table)) == 100
    successor.put(table, range(1))
    assert "in the future" not in successor.findings(), "a new cluster is the way back"


def test_a_jump_of_the_clock_expires_nothing_until_it_is_trusted(world: World) -> None:
    node = world.machine("n1")
    node.start(peers_of([node]), "--ttl-scan-seconds=1", fakes_time=True)
    table = new_table([node])
    specification = {"Enabled": True, "AttributeName": "until"}
    node.client.update_time_to_live(TableName=table, TimeToLiveSpecification=specification)
    node.client.put_item(TableName=table, Item={"pk": {"S": "session"}, "until": {"N": str(int(time.time()) + 150)}})
    # Within the 15 minutes for which a signature is valid.
    node.set_clock(240)
    time.sleep(4)
    assert node.count(table) == 21
    assert "trust-clock" in node.stator("status").out
    assert "trusts its time" in node.stator("trust-clock").out
    eventually(lambda: node.count(table) == 20)


@pytest.mark.parametrize("is_everybody_slow", [False, pytest.param(True, marks=pytest.mark.long)])
def test_slow_calls_stop_no_group(world: World, is_everybody_slow: bool) -> None:
    nodes, slow = world.three(), Line()
    relayed = world.relayed(nodes, slow, of=nodes if is_everybody_slow else nodes[2:])
    for node, peers in zip(nodes, relayed, strict=True):
        node.start(peers)
    table = new_table(nodes)
    eventually(lambda: "n3" in leaders(nodes[0]))
    slow.round_trip_seconds = 0.5 if is_everybody_slow else 0.2
    time.sleep(3)
    assert eventually(lambda: nodes[0].put(table, range(20, 32)) and nodes[1].count(table)) == 32
    puts = [{"Put": {"TableName": table, "Item": {"pk": {"S": f"together {key}"}}}} for key in range(10)]
    eventually(lambda: nodes[0].client.transact_write_items(TransactItems=puts))
    assert eventually(lambda: nodes[2].count(table)) == 42


@pytest.mark.long
def test_a_node_behind_a_thin_line_catches_up_without_waste(world: World) -> None:
    nodes, thin = world.three(), Line()
    peers = world.relayed(nodes, thin, of=nodes[2:])
    for node, its_peers in zip(nodes, peers, strict=True):
        node.start(its_peers)
    table = new_table(nodes)
    nodes[2].kill()
    eventually(lambda: nodes[0].put(table, range(100), size=100_000))
    thin.megabits, thin.round_trip_seconds, thin.carried_bytes = 2, 0.5, 0
    nodes[2].start(peers[2])
    eventually(lambda: thin.carried_bytes > 10e6 and nodes[0].is_whole())
    assert thin.carried_bytes < 20e6


@pytest.mark.long
def test_after_a_cut_of_all_lines_no_node_is_unfit(world: World) -> None:
    nodes, line = world.three(), Line()
    for node, peers in zip(nodes, world.relayed(nodes, line, of=nodes), strict=True):
        node.start(peers)
    table = new_table(nodes)
    line.drops_everything = True
    time.sleep(6)
    line.drops_everything = False
    eventually(lambda: nodes[0].put(table, range(20)))
    # A node that blames itself stays unfit for 30 s.
    samples = []
    for _ in range(12):
        samples.append(sum("unfitToLead" in node for node in nodes[0].status()["nodes"]))
        time.sleep(1)
    assert 0 in samples


def test_a_node_that_has_joined_moves_and_a_new_machine_replaces_it(world: World) -> None:
    nodes, table = grown(world)
    nodes[2].kill()
    eventually(lambda: not nodes[0].is_whole())
    moved = world.machine("n3", copy_of=nodes[2])
    moved.start(peers_of([*nodes[:2], moved]), f"--address={moved.address}")
    eventually(lambda: moved.is_ready() and nodes[0].is_whole())

    moved.kill()
    new = world.machine("n3")
    new.start(peers_of([*nodes[:2], new]))
    eventually(lambda: f"replace-node n3 --address {new.address}" in nodes[0].findings())
    assert f"add --address {new.address}" in nodes[0].stator("replace-node", "n3", code=1).err
    nodes[0].stator("replace-node", "n3", "--address", new.address)
    eventually(lambda: new.is_ready() and nodes[0].is_whole())
    assert eventually(lambda: new.count(table)) == 20


@pytest.mark.long
def test_a_mistyped_address_cuts_no_node_off_and_is_named(world: World) -> None:
    nodes, table = grown(world)
    typo = f"{HOST}:{free_ports(1)[0]}"
    nodes[2].kill()
    nodes[2].start(peers_of(nodes), f"--address={typo}")
    eventually(lambda: f"does not answer at its new address {typo}" in (nodes[2].folder / "log").read_text())
    eventually(lambda: nodes[0].put(table, range(20, 30)) and not nodes[0].findings())

    nodes[2].kill()
    moved = world.machine("n3", copy_of=nodes[2])
    moved.start(peers_of([*nodes[:2], moved]), f"--address={typo}")
    eventually(lambda: f"at the address of n3, or at {typo}" in moved.findings())
    assert not moved.is_ready()


@pytest.mark.long
def test_an_adopted_copy_of_a_grown_cluster_runs_beside_its_original(world: World) -> None:
    nodes, table = grown(world)
    for node in nodes:
        node.kill()
    copies = [world.machine(node.name, copy_of=node) for node in nodes]
    adopt = [os.environ["STATOR_STORAGE_NODE"], "adopt-copy", "staging"]
    subprocess.run([*adopt, *(f"--data-dir={copy.volume}" for copy in copies)], check=True)
    for cluster in (nodes, copies):
        for node in cluster:
            node.start(peers_of(cluster))
    eventually(lambda: copies[0].is_whole() and copies[2].put(table, range(30)))
    assert eventually(lambda: (nodes[2].count(table), copies[1].count(table))) == (20, 30)


@pytest.mark.long
def test_a_stray_copy_neither_stops_the_cluster_nor_takes_a_place(world: World) -> None:
    nodes, table = founded(world)
    for node in nodes:
        node.kill()
    copies = [world.machine(node.name, copy_of=node) for node in nodes]
    snapshot = world.machine("n3", copy_of=nodes[2])
    for cluster in (nodes, copies):
        for node in cluster:
            node.start(peers_of(cluster))
    eventually(lambda: all(first.is_whole() and first.put(table, range(40)) for first in (nodes[0], copies[0])))
    time.sleep(3)
    for copy in copies:
        copy.kill()
    copies[0].start(peers_of(nodes))
    eventually(lambda: "calls itself n1" in nodes[1].findings())
    eventually(lambda: nodes[1].put(table, range(40)))
    copies[0].kill()

    snapshot.start(peers_of(nodes))
    nodes[2].kill()
    eventually(lambda: "does not take that node's place" in snapshot.findings())
    nodes[2].start(peers_of(nodes))
    eventually(lambda: nodes[2].is_ready() and nodes[0].is_whole())
    assert [node["incarnation"] for node in nodes[0].status()["nodes"]] == [1, 1, 1]


def test_the_cluster_continues_from_its_last_volume(world: World) -> None:
    nodes, table = founded(world)
    eventually(lambda: nodes[0].client.scan(TableName=table)["Count"] == 20 and nodes[0].is_whole())
    for node in nodes:
        node.kill()
    shutil.rmtree(nodes[1].volume)
    shutil.rmtree(nodes[2].volume / "log")
    for node in nodes:
        node.start(peers_of(nodes))
    eventually(lambda: "start n3 with empty ones" in nodes[0].findings())
    nodes[2].kill()
    shutil.rmtree(nodes[2].volume)
    nodes[2].start(peers_of(nodes))
    eventually(lambda: "n2 and n3 have lost their data" in nodes[0].findings())
    assert "would be lost" in nodes[0].stator("choose-state", code=1).err
    nodes[0].stator("choose-state", "--discard")
    eventually(lambda: all(node.is_ready() for node in nodes) and nodes[0].is_whole())
    assert eventually(lambda: nodes[2].count(table)) == 20


@pytest.mark.long
def test_a_damaged_node_lets_the_format_level_be_raised_for_its_repair(world: World) -> None:
    nodes = world.three()
    for node in nodes:
        node.start(peers_of(nodes), program=f"{os.environ['STATOR_FIRST_RELEASE']}/storage-node")
    eventually(lambda: all(node.is_ready() for node in nodes))
    for node in nodes:
        node.kill()
        node.start(peers_of(nodes))
    table = new_table(nodes)
    nodes[2].kill()
    shutil.rmtree(nodes[2].volume / "log")
    nodes[2].start(peers_of(nodes))
    eventually(lambda: "the format level must be raised first" in nodes[0].findings())
    nodes[0].stator("raise-formats", "--yes", code=None)
    eventually(lambda: nodes[2].is_ready() and nodes[0].is_whole())
    assert eventually(lambda: nodes[2].count(table)) == 20


@pytest.mark.long
def test_a_snapshot_from_the_time_alone_is_refilled(world: World) -> None:
    nodes, incoming = world.three(), Line()
    addresses = world.relayed(nodes, incoming, of=nodes[:1])[1]
    nodes[0].start(peers_of(nodes[:1]), f"--address={addresses['n1']}")
    table = new_table(nodes[:1])
    nodes[0].kill()
    alone = world.machine("n1", copy_of=nodes[0])
    for count, node in enumerate(nodes, 1):
        node.start(dict(list(addresses.items())[:count]), f"--address={addresses[node.name]}")
        eventually(node.is_ready)
    eventually(lambda: nodes[0].is_whole() and nodes[1].put(table, range(40)))
    time.sleep(3)
    nodes[0].kill()
    shutil.rmtree(nodes[0].volume)
    alone.volume.rename(nodes[0].volume)
    # Its catalog has no peers, and their calls are late. So it has to ask those of --peers.
    incoming.drops_everything = True
    nodes[0].start(addresses)
    eventually(lambda: not nodes[0].is_ready())
    for _ in range(20):
        time.sleep(0.2)
        assert not nodes[0].is_ready()
    incoming.drops_everything = False
    eventually(lambda: nodes[1].is_whole() and nodes[1].status()["nodes"][0]["incarnation"] == 2)
    assert eventually(lambda: nodes[0].count(table)) == 40
