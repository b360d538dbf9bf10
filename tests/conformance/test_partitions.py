"""Partitions that split and move: nodes of their own, whose partitions split at 64 KiB.

By default that is one node, on which nothing moves. With `--cluster` there are three, and tests wait for moves, too.
"""

import contextlib
import json
import random
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import boto3
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from conftest import ACCESS_KEY, REGION, SECRET_KEY, Cluster, make_client
from harness import DaxProxy, DevNode
from jobs import (
    TIMEOUT,
    Tables,
    active,
    available,
    export_ended,
    exported_items,
    exported_lines,
    fill,
    from_json,
    items_of,
    restorable,
    second_after,
    sorted_items,
    switch_recovery,
    until,
    window_start,
)
from test_streams import read_shard, shards_of

pytestmark = pytest.mark.extended

LIMIT = 65536
SMALL = (f"--partition-size-bytes={LIMIT}", "--partition-window-seconds=1")
STREAM = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}}


class World:
    """One node or three, and their clients."""

    def __init__(self, options, folder, *flags):
        if options.getoption("--endpoint"):
            pytest.skip("tested with nodes of its own")
        self.cluster = Cluster(folder, *flags) if options.getoption("--cluster") else None
        if self.cluster:
            self.nodes = self.cluster.nodes
            self.url, self.admin = self.cluster.url, f"http://127.0.0.1:{self.cluster.ports[0][2]}"
        else:
            self.nodes = [DevNode(folder, *flags).start()]
            self.url = self.admin = self.nodes[0].url
        self.connect()

    def connect(self):
        # As any application does: on a busy machine a request may run out of time.
        self.client = make_client(self.url, retries={"mode": "standard", "total_max_attempts": 5})
        key = {"aws_access_key_id": ACCESS_KEY, "aws_secret_access_key": SECRET_KEY}
        config = self.client.meta.config
        self.streams = boto3.client("dynamodbstreams", endpoint_url=self.url, region_name=REGION, config=config, **key)

    def kill_and_start(self, *more_flags):
        for node in self.nodes:
            node.kill()
        for node in self.nodes:
            node.command = [*node.command, *more_flags]
            node.spawn()
        for node in self.nodes:
            node.wait_until_ready()
        self.connect()

    def stop(self):
        with contextlib.ExitStack() as stopping:
            for node in self.nodes:
                stopping.callback(node.stop)

    def report(self, table):
        request = AWSRequest("GET", f"{self.admin}/v1/tables/{table}/partitions")
        SigV4Auth(Credentials(ACCESS_KEY, SECRET_KEY), "stator-admin", REGION).add_auth(request)
        with urllib.request.urlopen(urllib.request.Request(request.url, headers=dict(request.headers))) as answer:
            return json.load(answer)

    def partitions(self, table, index=None):
        return [found for found in self.report(table)["partitions"] if found.get("indexName") == index]

    def spread(self, table, first, count, index=None):
        """Waits for `count` partitions. In a cluster, one must have left the group that its keys had in `first`."""

        def has_moved(partition):
            origin = next(old for old in first if old["firstHash"] <= partition["firstHash"] <= old["lastHash"])
            return origin["group"] != partition["group"]

        def found():
            now = self.partitions(table, index)
            return len(now) >= count and (not self.cluster or any(map(has_moved, now))) and now

        return until(f"{count} partitions, spread", found)

    def changes(self, kind):
        """How many changes of a kind have succeeded, by the metrics."""
        total = 0
        for node in self.nodes:
            with urllib.request.urlopen(f"http://127.0.0.1:{node.ops}/metrics") as answer:
                lines = answer.read().decode().splitlines()
            name = f'stator_partition_changes_total{{kind="{kind}",result="ok"}} '
            total += sum(int(line.removeprefix(name)) for line in lines if line.startswith(name))
        return total


@pytest.fixture(scope="module")
def world(request, tmp_path_factory, object_store):
    flags = (*SMALL, "--ttl-scan-seconds=1", "--table-size-seconds=2")
    with contextlib.ExitStack() as stopping:
        running = World(request.config, tmp_path_factory.mktemp("partitions"), *flags)
        stopping.callback(running.stop)
        yield running


@pytest.fixture
def tables(world):
    """Deleted after each test, so that only the partitions of the next one have weight, and move."""
    made = Tables(world.client)
    yield made
    made.delete_all()


def item(pk, sk=0, **numbers):
    """About 3 KB, so that 22 fill a partition."""
    numbers = {name: {"N": str(number)} for name, number in numbers.items()}
    return {"pk": {"S": str(pk)}, "sk": {"N": str(sk)}, "text": {"S": f"{pk}/{sk}".ljust(3000, ".")}, **numbers}


def key(whole):
    return {name: whole[name] for name in ("pk", "sk")}


def schema(partition_key, sort_key):
    return [{"AttributeName": partition_key, "KeyType": "HASH"}, {"AttributeName": sort_key, "KeyType": "RANGE"}]


def pages(call, **request):
    """The items of all pages, of which none has more than `Limit`."""
    items = []
    while True:
        page = call(**request)
        assert page["ScannedCount"] <= request.get("Limit", page["ScannedCount"])
        items += page["Items"]
        if "LastEvaluatedKey" not in page:
            return items
        request["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def query(client, table, pk, condition="", values=(), **more):
    values = {":pk": {"S": pk}, **{f":{at}": {"N": str(value)} for at, value in enumerate(values)}}
    request = {"KeyConditionExpression": f"pk = :pk {condition}", "ExpressionAttributeValues": values}
    return pages(client.query, TableName=table, **{"ConsistentRead": True, **request, **more})


class Counters:
    """Counts up items with every sort key of `sks` under `pk`, without a pause: singly, and in pairs by transactions.

    Each single write expects the exact count, so a write that is lost or doubled fails at once.
    """

    def __init__(self, client, table, pk, sks):
        self.client, self.table, self.pk = client, table, pk
        self.counts = dict.fromkeys(sks, 0)

    def __enter__(self):
        self.ended, self.pool = threading.Event(), ThreadPoolExecutor()
        self.running = self.pool.submit(self.run)
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.pool.shutdown()
        self.running.result()

    def adding(self, sk):
        return {
            "TableName": self.table,
            "Key": key(item(self.pk, sk)),
            "UpdateExpression": "ADD n :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
        }

    def run(self):
        chance = random.Random(1)
        while not self.ended.wait(0.01):
            sks = chance.sample(list(self.counts), 2)
            self.client.transact_write_items(TransactItems=[{"Update": self.adding(sk)} for sk in sks])
            for sk in sks:
                self.add_after(sk, self.counts[sk] + 1)
                self.counts[sk] += 2

    def add_after(self, sk, count):
        request = {**self.adding(sk), "ConditionExpression": "n = :count"}
        request["ExpressionAttributeValues"][":count"] = {"N": str(count)}
        try:
            self.client.update_item(**request, ReturnValuesOnConditionCheckFailure="ALL_OLD")
        except self.client.exceptions.ConditionalCheckFailedException as refusal:
            # Only the client's own earlier attempt may have come first.
            assert refusal.response["ResponseMetadata"]["RetryAttempts"] > 0
            assert refusal.response["Item"]["n"] == {"N": str(count + 1)}


def test_a_large_table_splits_and_keeps_its_items(world, tables):
    client, table = world.client, tables.make(sort_key="N")
    first, before = world.partitions(table), world.changes("split")
    items = [item(pk) for pk in range(150)]
    fill(client, table, items)
    world.spread(table, first, 8)

    def all_small():
        found = world.partitions(table)
        return all(partition.get("sizeBytes", LIMIT + 1) <= LIMIT for partition in found) and found

    found = until("all partitions small", all_small)
    ends = [-1] + [int(partition["lastHash"], 16) for partition in found]
    assert [int(partition["firstHash"], 16) - 1 for partition in found] + [2**64 - 1] == ends
    until("all splits counted", lambda: world.changes("split") - before >= len(found) - len(first))
    assert items_of(client, table) == sorted_items(items)
    batch = {table: {"Keys": [key(one) for one in items[:100]], "ConsistentRead": True}}
    assert sorted_items(client.batch_get_item(RequestItems=batch)["Responses"][table]) == sorted_items(items[:100])
    assert "Item" not in client.get_item(TableName=table, Key=key(item("absent")))

    def counted():
        described = client.describe_table(TableName=table)["Table"]
        return described["ItemCount"], described["TableSizeBytes"]

    until("counted", lambda: counted() == (len(items), sum(partition["sizeBytes"] for partition in found)))


def test_one_partition_key_is_split_by_sort_key_and_queries_cross_the_cuts(world, tables):
    client, table = world.client, tables.make(sort_key="N")
    first = world.partitions(table)
    items = [item("one", sk) for sk in range(80)]
    fill(client, table, [*items, item("other")])
    assert sum(partition["sharesKey"] for partition in world.spread(table, first, 7)) >= 4
    for forward in (True, False):
        step = 1 if forward else -1
        for limit in ({}, {"Limit": 1}, {"Limit": 7}):
            assert query(client, table, "one", ScanIndexForward=forward, **limit) == items[::step]
        between = query(client, table, "one", "AND sk BETWEEN :0 AND :1", (9, 70), ScanIndexForward=forward, Limit=30)
        assert between == items[9:71][::step]
        assert query(client, table, "one", "AND sk > :0", (79,), ScanIndexForward=forward) == []
    # Unless it runs out of time, a page is as full as if there were one partition.
    condition = {"KeyConditionExpression": "pk = :pk", "ExpressionAttributeValues": {":pk": {"S": "one"}}}

    def is_full():
        page = client.query(TableName=table, ConsistentRead=True, Limit=60, **condition)
        count = page["Count"]
        assert (page["Items"], page["LastEvaluatedKey"]) == (items[:count], key(items[count - 1]))
        return count == 60

    until("a full page", is_full)
    select = {"Statement": f"SELECT * FROM \"{table}\" WHERE pk = 'one' ORDER BY sk DESC", "ConsistentRead": True}
    selected = [client.execute_statement(**select)]
    while "NextToken" in selected[-1]:
        selected.append(client.execute_statement(**select, NextToken=selected[-1]["NextToken"]))
    assert [one for page in selected for one in page["Items"]] == items[::-1]
    gets = [{"Get": {"TableName": table, "Key": key(one)}} for one in items]
    assert [got["Item"] for got in client.transact_get_items(TransactItems=gets)["Responses"]] == items


def test_a_local_index_keeps_a_partition_key_together(world, tables):
    index = {"IndexName": "by-l", "KeySchema": schema("pk", "l"), "Projection": {"ProjectionType": "KEYS_ONLY"}}
    extra = [{"AttributeName": "l", "AttributeType": "N"}]
    client, table = world.client, tables.make(sort_key="N", extra=extra, LocalSecondaryIndexes=[index])
    first = world.partitions(table)
    sizes = {"large": 30, **{f"small-{number}": 4 for number in range(30)}}
    items = {pk: [item(pk, sk, l=-sk) for sk in range(size)] for pk, size in sizes.items()}
    fill(client, table, (one for same in items.values() for one in same))
    world.spread(table, first, 7)
    until("the large key counted", lambda: any(found.get("sizeBytes", 0) > LIMIT for found in world.partitions(table)))
    # Entries are replaced and removed where they lie now.
    for pk, same in items.items():
        same.append(item(pk, 0, l=-100))
        client.put_item(TableName=table, Item=same[-1])
        client.delete_item(TableName=table, Key=key(same[1]))
        del same[:2]
    for pk, same in items.items():
        assert query(client, table, pk, IndexName="by-l", Select="ALL_ATTRIBUTES", Limit=9) == same[::-1]
    assert len(items_of(client, table, IndexName="by-l", ConsistentRead=True)) == sum(map(len, items.values()))
    assert not any(partition["sharesKey"] for partition in world.partitions(table))


def test_a_parallel_scan_goes_on_with_cursors_from_before(world, tables):
    small = [key(item(pk)) for pk in range(150)]
    client, table = world.client, tables.make(small, sort_key="N")
    first = world.partitions(table)
    scan = {"TableName": table, "ConsistentRead": True, "TotalSegments": 3, "ProjectionExpression": "pk, sk"}
    whole = [pages(client.scan, **scan, Segment=segment) for segment in range(3)]
    assert sorted_items(one for segment in whole for one in segment) == sorted_items(small)
    begun = [client.scan(**scan, Segment=segment, Limit=15) for segment in range(3)]
    fill(client, table, (item(pk) for pk in range(150)))
    world.spread(table, first, 8)
    for segment, page in enumerate(begun):
        rest = pages(client.scan, **scan, Segment=segment, Limit=4, ExclusiveStartKey=page["LastEvaluatedKey"])
        assert page["Items"] + rest == whole[segment]


def test_warm_throughput_splits_ahead_of_the_load(world, tables):
    warm = {"ReadUnitsPerSecond": 12_000, "WriteUnitsPerSecond": 6_000}
    items = [key(item(pk)) for pk in range(20)]
    client, table = world.client, tables.make(items, sort_key="N", WarmThroughput=warm)
    until("six partitions", lambda: len(world.partitions(table)) == 6)
    client.update_table(TableName=table, WarmThroughput={**warm, "ReadUnitsPerSecond": 24_000})
    until("eight partitions", lambda: len(world.partitions(table)) == 8)
    assert [partition["firstHash"] for partition in world.partitions(table)] == [f"{n << 61:016x}" for n in range(8)]
    assert items_of(client, table) == sorted_items(items)


def read_lineage(streams, arn):
    """Checks the shards as the KCL needs them. Returns them, and their records with those of parents first."""
    shards = {shard["ShardId"]: shard for shard in shards_of(streams, arn)}
    records, read = [], set()
    for name, shard in shards.items():
        numbers = shard["SequenceNumberRange"]
        if parent := shard.get("ParentShardId"):
            assert parent in read
            ending = shards[parent]["SequenceNumberRange"]["EndingSequenceNumber"]
            assert int(ending) <= int(numbers["StartingSequenceNumber"])
        found, iterator = read_shard(streams, arn, name)
        given = [int(record["dynamodb"]["SequenceNumber"]) for record in found]
        assert given == sorted(set(given))
        assert all(int(numbers["StartingSequenceNumber"]) <= number for number in given)
        if "EndingSequenceNumber" in numbers:
            assert not iterator
            assert all(number <= int(numbers["EndingSequenceNumber"]) for number in given)
        records += found
        read.add(name)
    return shards, records


def test_a_stream_has_each_change_once_and_parents_before_children(world, tables):
    client, streams, table = world.client, world.streams, tables.make(sort_key="N", **STREAM)
    arn = client.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    first = world.partitions(table)
    iterators = [read_shard(streams, arn, shard["ShardId"])[1] for shard in shards_of(streams, arn)]
    # The counters lie between the large items, so the cuts divide them.
    with Counters(client, table, "one", range(1, 160, 16)) as counters:
        fill(client, table, (item("one", sk) for sk in range(0, 160, 2)))
        world.spread(table, first, 7)
    expected = {sk: [0] for sk in range(0, 160, 2)}
    expected |= {sk: list(range(1, count + 1)) for sk, count in counters.counts.items() if count}

    def histories(records):
        found = {}
        for image in (record["dynamodb"]["NewImage"] for record in records):
            found.setdefault(int(image["sk"]["N"]), []).append(int(image.get("n", {"N": 0})["N"]))
        return found

    # No partition that ends now gets records, so a shard that comes later is empty.
    shards, records = read_lineage(streams, arn)
    assert histories(records) == expected
    assert len({record["eventID"] for record in records}) == len(records)
    assert sum("ParentShardId" not in shard for shard in shards.values()) == len(first)
    families = set()
    for name, shard in shards.items():
        children = [child for child in shards.values() if child.get("ParentShardId") == name]
        assert bool(children) == ("EndingSequenceNumber" in shard["SequenceNumberRange"])
        if children:
            only = {"Type": "CHILD_SHARDS", "ShardId": name}
            filtered = streams.describe_stream(StreamArn=arn, ShardFilter=only)["StreamDescription"]["Shards"]
            assert [child["ShardId"] for child in filtered] == [child["ShardId"] for child in children]
            families.add(len(children))
    assert families == ({1, 2} if world.cluster else {2})

    def ends(iterator):
        while (page := streams.get_records(ShardIterator=iterator))["Records"] and "NextShardIterator" in page:
            iterator = page["NextShardIterator"]
        return "NextShardIterator" not in page

    assert sum(map(ends, iterators)) == 1
    tables.delete_all()
    until("disabled", lambda: streams.describe_stream(StreamArn=arn)["StreamDescription"]["StreamStatus"] == "DISABLED")
    later, records = read_lineage(streams, arn)
    assert histories(records) == expected
    assert shards.keys() <= later.keys()
    assert all("EndingSequenceNumber" in shard["SequenceNumberRange"] for shard in later.values())


def test_global_indexes_and_expiry_go_on(world, tables):
    def index(name):
        return {"IndexName": name, "KeySchema": schema("g", "sk"), "Projection": {"ProjectionType": "ALL"}}

    extra = [{"AttributeName": name, "AttributeType": "N"} for name in ("g", "sk")]
    client, table = world.client, tables.make(sort_key="N", extra=extra[:1], GlobalSecondaryIndexes=[index("early")])
    client.update_time_to_live(TableName=table, TimeToLiveSpecification={"Enabled": True, "AttributeName": "expires"})
    first, first_of_index = world.partitions(table), world.partitions(table, "early")
    fill(client, table, (item("one", sk, g=1) for sk in range(80)))
    world.spread(table, first, 7)
    world.spread(table, first_of_index, 7, "early")
    # One third stays, one goes to another key of the index, and one expires.
    stay, change = ([item("one", sk, g=g) for sk in range(g, 80, 3)] for g in (1, 2))
    fill(client, table, [*change, *(item("one", sk, g=1, expires=int(time.time()) - 10) for sk in range(0, 80, 3))])
    client.update_table(
        TableName=table, AttributeDefinitions=extra, GlobalSecondaryIndexUpdates=[{"Create": index("late")}]
    )
    until("expired", lambda: items_of(client, table) == sorted_items(stay + change))

    def statuses():
        described = client.describe_table(TableName=table)["Table"]
        return [found["IndexStatus"] for found in described["GlobalSecondaryIndexes"]]

    until("both indexes active", lambda: statuses() == ["ACTIVE", "ACTIVE"])

    def entries(name, g):
        condition = {"KeyConditionExpression": "g = :g", "ExpressionAttributeValues": {":g": {"N": str(g)}}}
        return pages(client.query, TableName=table, IndexName=name, Limit=10, **condition)

    for name in ("early", "late"):
        until(f"{name} right", lambda name=name: (entries(name, 1), entries(name, 2)) == (stay, change))


def grow(world, table):
    """Has a table split and move, then changes it. Returns a second in between, the items then, and the last."""
    client, first = world.client, world.partitions(table)
    between = [item("one", sk, v=1) for sk in range(80)]
    fill(client, table, between)
    world.spread(table, first, 7)
    second_after(moment := int(time.time()))
    last = [item("one", sk, v=2) for sk in range(0, 80, 2)]
    fill(client, table, last)
    for gone in between[1::4]:
        client.delete_item(TableName=table, Key=key(gone))
    return moment, between, last + between[3::4]


def test_backups_recovery_and_exports_reach_across_the_changes(world, tables, object_store):
    old = [item("one", sk, v=0) for sk in range(0, 80, 8)]
    client, table = world.client, tables.make(old, sort_key="N")
    switch_recovery(client, table, True)
    beginning = window_start(client, table)
    second_after(beginning)
    moment, between, last = grow(world, table)
    second_after(end := int(time.time()))
    # It also has the groups archive their changes at once.
    backup = client.create_backup(TableName=table, BackupName="spread")["BackupDetails"]["BackupArn"]
    available(client, backup)
    restorable(client, table, end)
    restored = {}
    for second, items in ((beginning, old), (moment, between), (end, last)):
        restored[target := tables.new_name()] = items
        client.restore_table_to_point_in_time(SourceTableName=table, TargetTableName=target, RestoreDateTime=second)
    restored[target := tables.new_name()] = last
    client.restore_table_from_backup(BackupArn=backup, TargetTableName=target)
    arn = client.describe_table(TableName=table)["Table"]["TableArn"]
    export = client.export_table_to_point_in_time(TableArn=arn, S3Bucket=object_store.new_bucket())
    for name, items in restored.items():
        active(client, name)
        assert items_of(client, name) == sorted_items(items)
    described = export_ended(client, export["ExportDescription"]["ExportArn"])
    assert exported_items(object_store, described) == sorted_items(last)
    until("the restored table split", lambda: len(world.partitions(target)) > 4)


@pytest.mark.long
def test_an_incremental_export_reaches_across_the_changes(world, tables, object_store):
    old = {sk: item("one", sk, v=0) for sk in range(0, 80, 5)}
    client, table = world.client, tables.make(old.values(), sort_key="N")
    switch_recovery(client, table, True)
    beginning = second_after(window_start(client, table))
    second_after(beginning)
    new = {int(one["sk"]["N"]): one for one in grow(world, table)[2]}
    period = {"ExportFromTime": beginning, "ExportToTime": beginning + 15 * 60}
    restorable(client, table, period["ExportToTime"], TIMEOUT + 15 * 60)
    export = client.export_table_to_point_in_time(
        TableArn=client.describe_table(TableName=table)["Table"]["TableArn"],
        S3Bucket=object_store.new_bucket(),
        ExportType="INCREMENTAL_EXPORT",
        IncrementalExportSpecification=period,
    )
    described = export_ended(client, export["ExportDescription"]["ExportArn"])
    found = []
    for line in map(json.loads, exported_lines(object_store, described)):
        images = [from_json(line[image]) if image in line else None for image in ("OldImage", "NewImage")]
        # What came and went in between is there with its key only, or not at all.
        found += [(int(line["Keys"]["sk"]["N"]), *images)] if any(images) else []
    assert sorted(found) == [(sk, old.get(sk), new.get(sk)) for sk in sorted(old | new)]


def test_a_coherent_cache_follows_partitions_that_split(world, tables, tmp_path):
    if world.cluster:
        pytest.skip("tested in front of one node")
    keys = [key(item(pk)) for pk in range(150)]
    table = tables.make(keys, sort_key="N", **STREAM)
    first = world.partitions(table)
    with DaxProxy("dev", tmp_path, world.url, "--coherent") as cache:
        cached = make_client(cache.url)

        def hits(expected):
            answers = [cached.get_item(TableName=table, Key=key(one)) for one in expected]
            are_hits = all(answer["ResponseMetadata"]["HTTPHeaders"]["x-stator-cache"] == "hit" for answer in answers)
            return are_hits and [answer["Item"] for answer in answers] == expected

        until("the first items cached", lambda: hits(keys[::5]))
        # Entries have no TTL, so only the change feed can tell the cache of these writes.
        for version in (1, 2):
            items = [item(pk, v=version) for pk in range(150)]
            fill(world.client, table, items)
            world.spread(table, first, 8)
            until(f"version {version} cached", lambda items=items: hits(items[::5]))


def test_partitions_outlast_a_crash_of_all_nodes(request, tmp_path, object_store):
    world = World(request.config, tmp_path, *SMALL)
    try:
        table = Tables(world.client).make(sort_key="N", **STREAM)
        first, items = world.partitions(table), [item("one", sk) for sk in range(160)]
        fill(world.client, table, items[::2])
        # More changes are likely to be under way.
        before = world.spread(table, first, 5)
        world.kill_and_start()
        assert query(world.client, table, "one") == items[::2]
        assert len(world.partitions(table)) >= len(before)
        fill(world.client, table, items[1::2])
        world.spread(table, first, 10)
        assert query(world.client, table, "one") == items
        arn = world.client.describe_table(TableName=table)["Table"]["LatestStreamArn"]
        images = (record["dynamodb"]["NewImage"] for record in read_lineage(world.streams, arn)[1])
        assert sorted_items(images) == sorted_items(items)
    finally:
        world.stop()


def test_a_hot_partition_key_is_split_by_sort_key(request, tmp_path):
    if not request.config.getoption("--cluster"):
        pytest.skip("one node splits nothing by heat")
    world = World(request.config, tmp_path, "--partition-writes=2", "--partition-window-seconds=2")
    try:
        table = Tables(world.client).make(sort_key="N")
        with Counters(world.client, table, "hot", range(50)) as counters:
            until("the key cut", lambda: any(partition["sharesKey"] for partition in world.partitions(table)))
        found = {int(one["sk"]["N"]): int(one["n"]["N"]) for one in query(world.client, table, "hot")}
        assert found == {sk: count for sk, count in counters.counts.items() if count}
    finally:
        world.stop()
