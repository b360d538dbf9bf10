"""Three cache nodes that are killed, and whose API server is slow, stalls or is away."""

import collections
import os
import random
import signal
import time

import botocore.session
import pytest
from amazondax import AmazonDaxClient
from conftest import eventually
from nodes import REGION, Nodes, make_table, over_json


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    before = os.environ.get("KUBECONFIG")
    running = Nodes(tmp_path_factory.mktemp("nodes"))
    yield running
    running.kill()
    os.environ.pop("KUBECONFIG")
    if before is not None:
        os.environ["KUBECONFIG"] = before


def cached_everywhere(nodes, table):
    """Makes a table with one item. Returns a function that reads it through each running node, and says how each answered."""
    make_table(nodes.store_url, table)
    nodes.wait_until_in_sync()
    clients = {name: over_json(f"http://{address}") for name, address in nodes.listen.items()}
    clients[nodes.api.holder()].put_item(TableName=table, Item={"pk": {"S": "a"}})

    def outcomes():
        running = (name for name, cache in nodes.caches.items() if cache.process.poll() is None)
        reads = (clients[name].get_item(TableName=table, Key={"pk": {"S": "a"}}) for name in running)
        return [read["ResponseMetadata"]["HTTPHeaders"]["x-stator-cache"] for read in reads]

    until(lambda: set(outcomes()) == {"hit"})
    return outcomes


def until(holds):
    deadline = time.monotonic() + 40
    while not holds():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.05)


def outcomes_for(seconds, outcomes):
    seen, end = collections.Counter(), time.monotonic() + seconds
    while time.monotonic() < end:
        seen.update(outcomes())
        time.sleep(0.1)
    return seen


@pytest.fixture
def api(nodes):
    yield nodes.api
    nodes.api.latency, nodes.api.away = 0.0, False


def test_an_idle_cache_writes_its_lease_at_most_every_five_seconds(nodes):
    nodes.wait_until_in_sync()
    before, began = nodes.api.writes, time.monotonic()
    until(lambda: nodes.api.writes > before and time.monotonic() > began + 6)
    assert nodes.api.writes - before <= 1 + (time.monotonic() - began) // 5


def test_hits_go_on_with_a_second_for_each_call_and_through_a_stall(nodes, api):
    outcomes = cached_everywhere(nodes, "slow")
    api.latency, writes = 1.0, api.writes
    seen = outcomes_for(7, outcomes)
    assert api.writes > writes
    api.stalled_until = time.monotonic() + 5
    seen += outcomes_for(7, outcomes)
    # On a busy machine a node may get its lease late now and then. It would still have its entries.
    assert seen["miss"] == 0 and seen["hit"] > 20 * seen["bypass"], seen


def test_a_replica_takes_over_with_its_entries_and_does_not_wait_out_the_lease(nodes, api):
    outcomes = cached_everywhere(nodes, "failover")
    api.latency, primary, reads = 1.0, api.holder(), api.reads
    nodes.caches[primary].kill()
    try:
        until(lambda: api.holder() != primary)
        # Two nodes that wait out the Lease read it more than twenty times.
        assert api.reads - reads <= 8
        until(lambda: outcomes() == ["hit", "hit"])
    finally:
        api.latency = 0.0
        nodes.caches[primary].start()


def test_a_client_goes_on_when_all_nodes_were_killed_at_once(nodes):
    make_table(nodes.store_url, "orders")
    nodes.wait_until_in_sync()
    session = botocore.session.get_session()
    session.set_credentials("local", "local")
    items = [{"pk": {"S": str(n)}, f"name-{n}": {"S": "x"}, "n": {"N": str(n)}} for n in range(6)]
    with AmazonDaxClient(session, region_name=REGION, endpoints=list(nodes.listen.values())) as dax:
        read = lambda item: dax.get_item(TableName="orders", Key={"pk": item["pk"]})["Item"]
        for item in items:
            dax.put_item(TableName="orders", Item=item)
            assert read(item) == item
        for cache in nodes.caches.values():
            cache.signal(signal.SIGKILL)
        for cache in nodes.caches.values():
            cache.process.wait()
            cache.spawn()
        # What the client has learnt of names, and from whichever node, means the same.
        for item in items:
            assert eventually(lambda: read(item)) == item
            item["n"] = {"N": "100"}
            eventually(lambda: dax.put_item(TableName="orders", Item=item))
            assert eventually(lambda: read(item)) == item


def test_without_the_api_server_answers_cost_more_and_are_right(nodes, api):
    """There is no primary once its Lease has run out. `STATOR_API_AWAY_SECONDS=60` runs it for a minute."""
    name = "without"
    make_table(nodes.store_url, name)
    nodes.wait_until_in_sync_again()
    clients = [over_json(f"http://{address}", attempts=3) for address in nodes.listen.values()]
    clients[0].put_item(TableName=name, Item={"pk": {"S": "a"}, "n": {"N": "0"}})
    nodes.api.away = True
    end = time.monotonic() + float(os.environ.get("STATOR_API_AWAY_SECONDS", "17"))
    outcomes, number = [], 0
    while time.monotonic() < end:
        number += 1
        writer, reader = random.choice(clients), random.choice(clients)
        writer.put_item(TableName=name, Item={"pk": {"S": "a"}, "n": {"N": str(number)}})
        read = reader.get_item(TableName=name, Key={"pk": {"S": "a"}})
        assert read["Item"]["n"]["N"] == str(number)
        outcomes.append(read["ResponseMetadata"]["HTTPHeaders"]["x-stator-cache"])
        time.sleep(0.01)
    assert outcomes[-1] == "bypass"
    nodes.api.away = False
    nodes.wait_until_in_sync_again()
    held = lambda: clients[1].get_item(TableName=name, Key={"pk": {"S": "a"}})["ResponseMetadata"]["HTTPHeaders"]
    deadline = time.monotonic() + 20
    while held()["x-stator-cache"] != "hit":
        assert time.monotonic() < deadline, "no hits again"
        time.sleep(0.05)
