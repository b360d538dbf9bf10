"""What a native hit may cost the cache, in allocations."""

import pathlib
import time
import urllib.request

import botocore.session
from amazondax import AmazonDaxClient
from harness import DaxProxy
from programs import conformance

HITS = 200
ALLOCATIONS_MAX = 4


def allocations(ops_port: int) -> float:
    with urllib.request.urlopen(f"http://127.0.0.1:{ops_port}/metrics") as answer:
        lines = answer.read().decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith("stator_dax_allocations_total "))


def test_a_native_hit_stays_within_its_budget(node: str, tmp_path: pathlib.Path) -> None:
    table, key = conformance.create_table(conformance.make_client(node)), {"pk": {"S": "hot"}}
    session = botocore.session.get_session()
    session.set_credentials("local", "local")
    costs = []
    with (
        DaxProxy("dev", tmp_path, node, data=None) as cache,
        AmazonDaxClient(session, region_name=conformance.REGION, endpoints=[cache.address]) as dax,
    ):
        dax.put_item(TableName=table, Item=key)
        for _ in range(5):
            before, began = allocations(cache.ops), time.monotonic()
            for _ in range(HITS):
                assert dax.get_item(TableName=table, Key=key)["Item"] == key
            took, after = time.monotonic() - began, allocations(cache.ops)
            # Background tasks allocate too, so each round subtracts an idle period of the same length.
            time.sleep(took)
            costs.append((after - before - (allocations(cache.ops) - after)) / HITS)
    assert before > 0, "nothing is counted"
    assert sorted(costs)[2] <= ALLOCATIONS_MAX, costs
