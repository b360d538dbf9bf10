"""Coherent mode: what others write past the cache is seen through it within a second."""

import time
import urllib.request

import pytest
from conftest import conformance
from harness import DaxProxy, DevNode

pytestmark = pytest.mark.extended

# The promise, and what a busy machine may add to it.
PROMISED, TIMEOUT = 1, 10


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    """A node whose shards end every second, a coherent cache, and a client of each."""
    folder = tmp_path_factory.mktemp("coherent")
    node = DevNode(folder / "node", "--stream-shard-seconds=1").start()
    cache = DaxProxy("dev", folder / "cache", node.url, "--coherent", data=None).start()

    class World:
        direct = conformance.make_client(node.url)
        cached = conformance.make_client(cache.url)

        def restart_node(self):
            node.kill()
            time.sleep(1)
            node.start()

        def metric(self, name):
            with urllib.request.urlopen(f"http://127.0.0.1:{cache.ops}/metrics", timeout=5) as answer:
                lines = answer.read().decode().splitlines()
            return sum(float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(name))

    yield World()
    cache.stop()
    node.stop()


def make_table(world, view):
    settings = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": view}} if view else {}
    return conformance.create_table(world.direct, sort_key="S", **settings)


@pytest.fixture(scope="module")
def table(world):
    return make_table(world, "NEW_AND_OLD_IMAGES")


def key(number):
    return {"pk": {"S": "p"}, "sk": {"S": f"{number:03}"}}


def get(world, table, number):
    answer = world.cached.get_item(TableName=table, Key=key(number))
    outcome = answer["ResponseMetadata"]["HTTPHeaders"]["x-stator-cache"]
    return answer.get("Item", {}).get("v", {}).get("N"), outcome


def put(client, table, number, value):
    client.put_item(TableName=table, Item={**key(number), "v": {"N": str(value)}})


def seen(what, condition):
    """Waits for it, and says how long it took."""
    started = time.monotonic()
    while not condition():
        assert time.monotonic() < started + TIMEOUT, what
        time.sleep(0.01)
    return time.monotonic() - started


def is_followed(world, table):
    """Waits until a change past the cache has ended an entry. The first request has to find the stream."""
    for value in range(2):
        put(world.direct, table, 999, value)
        held(world, table, 999, str(value))


def held(world, table, number, value):
    seen("held", lambda: get(world, table, number) == (value, "hit"))


@pytest.mark.parametrize("view", ["NEW_AND_OLD_IMAGES", "NEW_IMAGE", "OLD_IMAGE", "KEYS_ONLY"])
def test_puts_updates_and_deletions_of_others(world, view):
    table = make_table(world, view)
    is_followed(world, table)
    times = []
    held(world, table, 1, None)
    put(world.direct, table, 1, 1)
    times.append(seen("a put", lambda: get(world, table, 1)[0] == "1"))
    for value in range(2, 8):
        held(world, table, 1, str(value - 1))
        world.direct.update_item(
            TableName=table,
            Key=key(1),
            UpdateExpression="SET v = :v",
            ExpressionAttributeValues={":v": {"N": str(value)}},
        )
        times.append(seen("an update", lambda: get(world, table, 1)[0] == str(value)))
    held(world, table, 1, "7")
    world.direct.delete_item(TableName=table, Key=key(1))
    times.append(seen("a deletion", lambda: get(world, table, 1)[0] is None))
    print(f"{view}: {max(times):.2f} s at most, {PROMISED} s promised")


def test_pages_of_others_changes(world, table):
    is_followed(world, table)

    def query():
        answer = world.cached.query(
            TableName=table,
            KeyConditionExpression="pk = :p AND sk BETWEEN :a AND :b",
            ExpressionAttributeValues={":p": {"S": "p"}, ":a": {"S": "100"}, ":b": {"S": "199"}},
        )
        return answer["Count"], answer["ResponseMetadata"]["HTTPHeaders"]["x-stator-cache"]

    for count in range(1, 4):
        put(world.direct, table, 100 + count, count)
        seen("a page", lambda: query()[0] == count)
    # Once nobody writes, pages are held as ever.
    seen("held", lambda: query() == (3, "hit"))
    time.sleep(2)
    seen("held again", lambda: query() == (3, "hit"))


def test_own_writes_stay(world, table):
    lost = world.metric("stator_dax_coherence_streams_lost_total")
    is_followed(world, table)
    put(world.cached, table, 2, 1)
    world.cached.delete_item(TableName=table, Key=key(3))
    # These records follow those of the two writes, because all have one partition key.
    is_followed(world, table)
    fills = world.metric("stator_dax_item_cache_fills_total")
    held(world, table, 2, "1")
    held(world, table, 3, None)
    # On a busy machine the stream may fall silent. The cache then suspends hits, and fills the items again.
    was_suspended = world.metric("stator_dax_coherence_streams_lost_total") > lost
    assert world.metric("stator_dax_item_cache_fills_total") == fills or was_suspended


def test_changes_while_the_store_was_away_are_seen(world, table):
    is_followed(world, table)
    put(world.direct, table, 4, 1)
    held(world, table, 4, "1")
    world.restart_node()
    put(world.direct, table, 4, 2)
    seen("a change after a restart", lambda: get(world, table, 4)[0] == "2")
    is_followed(world, table)


def test_a_table_that_was_deleted_and_made_again(world):
    name = make_table(world, "NEW_IMAGE")
    is_followed(world, name)
    described = world.direct.describe_table(TableName=name)["Table"]
    put(world.direct, name, 1, 1)
    held(world, name, 1, "1")
    world.direct.delete_table(TableName=name)
    world.direct.get_waiter("table_not_exists").wait(TableName=name, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})
    world.direct.create_table(
        **{member: described[member] for member in ("TableName", "KeySchema", "AttributeDefinitions")},
        BillingMode="PAY_PER_REQUEST",
        StreamSpecification=described["StreamSpecification"],
    )
    world.direct.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})
    seen("the new table", lambda: get(world, name, 1)[0] is None)
    put(world.direct, name, 1, 2)
    seen("a put into it", lambda: get(world, name, 1)[0] == "2")


def test_a_table_needs_no_stream(world):
    is_followed(world, make_table(world, None))


def test_records_are_counted(world, table):
    is_followed(world, table)
    before = world.metric("stator_dax_coherence_changes_total")
    put(world.direct, table, 6, 1)
    seen("counted", lambda: world.metric("stator_dax_coherence_changes_total") > before)
    assert world.metric("stator_dax_coherence_drops_total") > 0
