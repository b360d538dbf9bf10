"""Global tables between real clusters, over TLS and a line with a delay."""

import collections
import concurrent.futures
import json
import math
import os
import random
import socket
import ssl
import subprocess
import sys
import threading
import time
import urllib.request

import manual
import pytest
import regions_support
from botocore.exceptions import BotoCoreError, ClientError
from regions import HOST, Region, await_active, cut, paired, until
from regions_support import PORTS, TABLE, await_items, await_problem, stator
from test_tutorials import program, with_commands

pytestmark = pytest.mark.extended

CUT_SECONDS = int(os.environ.get("STATOR_REGION_CUT_SECONDS", "4"))
Write = collections.namedtuple("Write", "key value region began ended")
regions = regions_support.regions


def replayed_stream(region):
    """The items that the stream leads to, and all values in it. Each record must continue the one before."""
    streams, items, values = region.client("dynamodbstreams"), {}, []
    arn = region.db.describe_table(TableName=TABLE)["Table"]["LatestStreamArn"]
    for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
        place = streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
        iterator = place["ShardIterator"]
        while iterator and (page := streams.get_records(ShardIterator=iterator))["Records"]:
            iterator = page.get("NextShardIterator")
            for change in (record["dynamodb"] for record in page["Records"]):
                old, new = (change.get(image, {}).get("v", {}).get("S") for image in ("OldImage", "NewImage"))
                assert items.pop(change["Keys"]["pk"]["S"], None) == old != new, change
                if new:
                    items[change["Keys"]["pk"]["S"]] = new
                    values.append(new)
    return items, values


def write_until(done, region, clients):
    """The keys drift with the time, so that the final table shows what happened in each second."""
    journal, choice = [], random.Random(region.name)
    while not done.wait(0.02):
        began, client = time.monotonic(), choice.choice(clients)
        key = str(int(began * 10) + choice.randrange(30))
        value = f"{region.name} {len(journal)}" if choice.random() < 0.75 else None
        try:
            if value:
                client.put_item(TableName=TABLE, Item={"pk": {"S": key}, "v": {"S": value}})
            else:
                client.delete_item(TableName=TABLE, Key={"pk": {"S": key}})
            ended = time.monotonic()
        except (BotoCoreError, ClientError):
            ended = math.inf
        journal.append(Write(key, value, region, began, ended))
    return journal


def test_after_a_cut_and_kills_under_load_tables_indexes_and_streams_agree(tmp_path):
    index = {"IndexName": "by-v", "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}]}
    with paired(tmp_path, PORTS, nodes=3) as regions, concurrent.futures.ThreadPoolExecutor() as pool:
        berlin, paris = regions
        berlin.create_table(
            TABLE,
            AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "v")],
            GlobalSecondaryIndexes=[index | {"Projection": {"ProjectionType": "ALL"}}],
        )
        berlin.replicate(TABLE, paris)

        def kill_on_both_sides(node):
            for region in regions:
                region.kill(node)
            time.sleep(2)
            for region in regions:
                region.start(node)
            until(lambda: all(region.is_ready() for region in regions))

        done = threading.Event()
        writers = [pool.submit(write_until, done, r, [r.client(node=n, attempts=1) for n in range(3)]) for r in regions]
        try:
            time.sleep(2)
            with cut(regions):
                cut_at = time.monotonic()
                kill_on_both_sides(1)
                time.sleep(CUT_SECONDS)
                healed_at = time.monotonic()
            # This node is the preferred leader of the meta group, and so runs the links.
            time.sleep(1)
            kill_on_both_sides(0)
        finally:
            done.set()
        journal = [write for writer in writers for write in writer.result()]
        await_active(TABLE, regions)
        items = until(lambda: (held := berlin.items(TABLE)) == paris.items(TABLE) and held)

        by_key = collections.defaultdict(list)
        for write in journal:
            by_key[write.key].append(write)
        for key, writes in by_key.items():
            last = max((write.began for write in writes if write.ended < math.inf), default=0)
            # Timestamps have whole milliseconds.
            allowed = {write.value for write in writes if write.ended + 0.002 >= last}
            assert items.get(key) in allowed or (not last and key not in items), writes
        for region in regions:
            own = [write for write in journal if write.region is region and write.ended < math.inf]
            assert any(cut_at < write.began and write.ended < healed_at for write in own)
            until(lambda r=region: r.items(TABLE, IndexName="by-v") == items)
            replayed, values = replayed_stream(region)
            assert replayed == items and len(values) == len(set(values))
            assert {write.value for write in own} - {None} <= set(values)


def test_a_table_from_a_backup_rejoins_on_command_with_the_versions_that_it_had(regions):
    berlin, paris = regions
    paris.put(TABLE, "deleted", "old")
    berlin.put(TABLE, "changed", "old")
    await_items(regions, {"deleted": "old", "changed": "old"})
    backup = stator(paris)("backup", TABLE).out.strip()
    paris.put(TABLE, "sent", "paris")
    until(lambda: "sent" in berlin.items(TABLE))
    paris.db.delete_table(TableName=TABLE)
    until(lambda: berlin.db.describe_table(TableName=TABLE)["Table"]["Replicas"] == [])
    berlin.db.delete_item(TableName=TABLE, Key={"pk": {"S": "deleted"}})
    berlin.put(TABLE, "changed", "new")
    until(lambda: not paris.db.list_tables()["TableNames"])
    stator(paris)("restore", TABLE, "--backup", backup)
    paris.put(TABLE, "alone", "paris")
    for one, other in (regions, regions[::-1]):
        stator(one)("replica", "join", TABLE, other.name, "--merge")
    await_problem(berlin, "the table in paris-1 was restored")
    assert "stator replica rejoin" in stator(berlin)("status", code=3).out
    assert "is not paired" in stator(paris)("replica", "rejoin", TABLE, "berlinn-1", code=1).err
    stator(paris)("replica", "rejoin", TABLE)
    await_items(regions, {"changed": "new", "sent": "paris", "alone": "paris"})


def test_an_adopted_copy_of_a_cluster_has_no_peers(regions):
    berlin, paris = regions
    paris.kill(0)
    adopt = [os.environ["STATOR_STORAGE_NODE"], "adopt-copy", "staging", f"--data-dir={paris.folder / 'node-0'}"]
    subprocess.run(adopt, check=True)
    paris.start(0)
    until(paris.is_ready)
    paris.put(TABLE, "staging", "copy")
    status = paris.admin("/v1/replication")
    assert (status["peers"], status["tables"][0]["state"]) == ([], "Cloned")
    time.sleep(3)
    assert (berlin.link(TABLE)["state"], berlin.items(TABLE)) == ("Unreachable", {})


def test_the_replication_port_answers_only_a_region_that_is_paired_under_its_own_name(regions, tmp_path):
    berlin, paris = regions
    with pytest.raises(OSError, match="Both clusters have the Region name"):
        berlin.admin("/v1/peers", berlin.identity())
    context = ssl.create_default_context(cadata=berlin.identity()["certificate"])
    with pytest.raises(OSError), socket.create_connection((HOST, berlin.ports[0]["replication"]), 10) as plain:
        context.wrap_socket(plain, server_hostname="stranger.peer.stator.internal")

    # Berlin trusts this cluster, but as another Region than the one that it claims to be.
    impostor = Region("paris-1", tmp_path / "impostor", PORTS, 1, 0)
    try:
        impostor.start(0)
        until(impostor.is_ready)
        berlin.admin("/v1/peers", impostor.identity() | {"region": "rome-1"})
        stator(impostor)("peer", "add", "-", given=json.dumps(berlin.identity()).encode("utf-16"))
        impostor.create_table(TABLE)
        stator(impostor)("replica", "join", TABLE, "berlin-1")
        await_problem(impostor, "berlin-1 is unreachable")
        assert impostor.link(TABLE)["lastContactSeconds"] is None
    finally:
        impostor.close()

    # The revocation also holds on the open connection.
    stator(berlin)("peer", "remove", "paris-1")
    berlin.put(TABLE, "secret", "later")
    await_problem(paris, "berlin-1 is unreachable")
    assert paris.items(TABLE) == {}
    stalled = f'stator_global_table_stalled{{table="{TABLE}",source_region="berlin-1"}} 1'
    until(lambda: stalled in urllib.request.urlopen(paris.url("ops") + "/metrics", timeout=10).read().decode())


def test_tables_with_different_keys_are_refused(regions):
    for region, other, kind in zip(regions, regions[::-1], "SN", strict=True):
        region.create_table("keys", AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": kind}])
        stator(region)("replica", "join", "keys", other.name)
    until(lambda: "has a different primary key" in stator(regions[0])("replica", "status", "keys", code=3).out)


def test_the_tutorial(tmp_path):
    network = f"127.{random.randint(1, 254)}.{random.randint(0, 255)}."
    steps = manual.steps("tutorials/global-tables.md", {"127.0.0.": network})
    manual.follow(steps, tmp_path, with_commands(tmp_path / "bin", {"storage-node": program("STATOR_STORAGE_NODE")}))


def test_the_demo():
    command = [os.environ["STATOR_XTASK"], "demo", "--regions=2", "--once", "--no-build", "--profile=dev"]
    shown = subprocess.check_output(
        [*command, "--python", sys.executable, "--first-port=31500"], text=True, timeout=240
    )
    assert "berlin-1  {'14C': 'Bob'}" in shown
    assert shown.endswith("  berlin-1  {'14C': 'Cleo'}\n  paris-1   {'14C': 'Cleo'}\n")
