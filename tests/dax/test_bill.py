"""What a cache saves the store: units of reads, and none of writes."""

import urllib.request

import pytest
from conftest import conformance
from harness import DaxProxy, DevNode

pytestmark = pytest.mark.extended


def test_reads_cost_the_store_once_and_writes_always(tmp_path):
    node = DevNode(tmp_path / "node").start()
    cache = DaxProxy("dev", tmp_path / "cache", node.url, data=None).start()

    def units(kind):
        with urllib.request.urlopen(f"http://127.0.0.1:{node.ops}/metrics") as answer:
            lines = answer.read().decode().splitlines()
        counted = [line for line in lines if line.startswith(f"stator_consumed_{kind}_capacity_units_total{{")]
        return sum(float(line.rsplit(" ", 1)[1]) for line in counted)

    direct = conformance.make_client(node.url)
    through = conformance.make_client(cache.url)
    table = conformance.create_table(direct)
    keys = [{"pk": {"S": str(number)}} for number in range(10)]

    def cost(kind, act):
        before = units(kind)
        act()
        return units(kind) - before

    def put(client):
        return lambda: [client.put_item(TableName=table, Item=key) for key in keys]

    def read(client):
        return lambda: [client.get_item(TableName=table, Key=key) for key in keys for _ in range(10)]

    assert cost("write", put(through)) == cost("write", put(direct)) == 10
    # Eventually consistent reads are half a unit each; a fill is a consistent one, and what was written needs none.
    assert cost("read", read(direct)) == 50
    assert cost("read", read(through)) == 0
    keys = [{"pk": {"S": f"missing-{number}"}} for number in range(10)]
    assert cost("read", read(through)) == 10
    cache.stop()
    node.stop()
