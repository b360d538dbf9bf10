"""`stator advise` names each costly pattern with its evidence."""

import contextlib
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from access_support import Caller, Json, allow, eventually, strings
from cli_support import Stator, dev_node
from conftest import ROOT
from figures_support import admin_of, api_of, ask, indexed_table, key, kill, three_nodes

pytestmark = pytest.mark.extended

BATCH = 25


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Caller]:
    with dev_node(tmp_path_factory.mktemp("advice") / "node", "--throttling=configured") as url:
        yield Caller(url)


def write(caller: Caller, name: str, count: int, item: Callable[[int], Json]) -> None:
    def batch(first: int) -> None:
        puts = [{"PutRequest": {"Item": item(number)}} for number in range(first, first + BATCH)]
        caller.call("BatchWriteItem", {"RequestItems": {name: puts}})

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(batch, range(0, count, BATCH)))


def advice(caller: Caller, name: str) -> dict[str, Json]:
    """Returns the advice by its kind. It checks that the manual has each section that is named."""
    status, answer = ask(caller, f"/v1/tables/{name}/advice")
    assert status == 200, answer
    for one in answer["advice"]:
        page, section = one["manual"].split("#")
        headings = re.findall("^## (.*)", (ROOT / page).read_text(), re.MULTILINE)
        assert section in [heading.lower().replace(" ", "-") for heading in headings]
    return {one["kind"]: one for one in answer["advice"]}


def test_an_unread_index_and_a_wasteful_filter_are_named_and_the_remedy_works(dev: Caller) -> None:
    name, stator = indexed_table(dev), Stator(f"--endpoint={dev.url}")
    assert stator("advise", name).out.startswith("The nodes have counted no reads")
    write(dev, name, 1_000, lambda number: key(str(number)) | strings(g=str(number)))
    assert stator("advise", name).out.startswith("Nothing stands out in 1000 reads and writes")
    for _ in range(10):
        dev.must("BatchGetItem", RequestItems={name: {"Keys": [key(str(number)) for number in range(100)]}})
    for _ in range(20):
        dev.must("Scan", TableName=name, FilterExpression="attribute_exists(rare)")
    found = advice(dev, name)
    assert list(found) == ["UnreadIndex", "WastefulFilter"]
    assert "It took 1000 writes with 1000 write units" in found["UnreadIndex"]["evidence"]
    assert "read 20000 items, and returned 0." in stator("advise", name).out
    stator("status")
    stator(*found["UnreadIndex"]["remedy"].split("`")[1].split()[1:])
    assert list(advice(dev, name)) == ["WastefulFilter"]
    assert "there is no table absent" in stator("advise", "absent", code=1).err


@pytest.mark.parametrize("changes_all", [False, True])
def test_wide_items_are_named_if_their_writes_change_little(dev: Caller, changes_all: bool) -> None:
    name = indexed_table(dev)

    def item(number: int) -> Json:
        return key(str(number % 50)) | strings(title=str(number), body="x" * 9_000 + str(number) * changes_all)

    write(dev, name, 1_100, item)
    assert list(advice(dev, name)) == ([] if changes_all else ["WideRewrites"])


def test_a_table_that_keeps_being_throttled_is_told_to_change_its_mode(dev: Caller) -> None:
    units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
    name = indexed_table(dev, table=units, index=units)
    write(dev, name, 2_000, lambda number: key(str(number)))
    [found] = advice(dev, name).values()
    assert (found["kind"], "--capacity on-demand" in found["remedy"]) == ("CapacityMode", True)


@contextlib.contextmanager
def cluster_with_table(factory: pytest.TempPathFactory) -> Iterator[tuple[Any, str]]:
    with three_nodes(factory.mktemp("cluster")) as cluster:
        yield cluster, indexed_table(api_of(cluster, 0))


def test_each_node_names_a_hot_key_to_those_who_may_read_it(tmp_path_factory: pytest.TempPathFactory) -> None:
    with cluster_with_table(tmp_path_factory) as (cluster, name):
        api = api_of(cluster, 0)
        keys = [key("today", str(number)) for number in range(100)]

        def is_hot() -> bool:
            for _ in range(40):
                api.must("BatchGetItem", RequestItems={name: {"Keys": keys}})
            return "HotKey" in advice(admin_of(cluster, 0), name)

        eventually(is_hot)
        for number in range(3):
            assert '{"pk":{"S":"today"}} took' in advice(admin_of(cluster, number), name)["HotKey"]["evidence"]
        describer = api.new_user(allow("dynamodb:DescribeTable")).at(admin_of(cluster, 1).url)
        assert advice(describer, name)["HotKey"]["evidence"].startswith("A key that you may not read")

        write(api, name, 1_000, lambda number: key(str(number)) | strings(g=str(number)))
        assert "UnreadIndex" in advice(admin_of(cluster, 0), name)
        kill(cluster, 2)
        answer = ask(admin_of(cluster, 0), f"/v1/tables/{name}/advice")[1]
        assert len(answer["missingNodes"]) == 1
        assert "UnreadIndex" not in [one["kind"] for one in answer["advice"]]
