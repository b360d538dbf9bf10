"""Vector indexes in a cluster, in other Regions, under policies, and from the tools."""

import functools
import json
import math
import os
import random
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest
from access_support import DENIED, Caller, allow, code
from botocore.client import BaseClient
from cli_support import Stator, dev_node, environment, eventually
from conftest import ROOT, conformance
from console_support import HOSTILE, dialog, labelled, press, screenshot, visit
from playwright.sync_api import Page, expect
from regions import paired, until
from regions_support import PORTS
from scale_support import back_up
from test_encryption import MARKER, marked, started

pytestmark = pytest.mark.extended

pytest_plugins = ["console_fixtures"]

Json = dict[str, Any]
Vectors = dict[str, list[float]]
INDEX = {
    "IndexName": "similar",
    "VectorAttribute": {"AttributeName": "v"},
    "Dimensions": 8,
    "DistanceFunction": "EUCLIDEAN",
    "Projection": {"ProjectionType": "ALL"},
}


def numbers(vector: list[float]) -> list[Json]:
    return [{"N": str(number)} for number in vector]


def fill(db: BaseClient, table: str, keys: range, seed: int = 0, **attributes: Json) -> Vectors:
    chance = random.Random(f"{keys} {seed}")
    vectors = {str(key): [round(chance.gauss(), 4) for _ in range(8)] for key in keys}
    left = [
        {"PutRequest": {"Item": {"pk": {"S": k}, "v": {"L": numbers(v)}, **attributes}}} for k, v in vectors.items()
    ]
    while left:
        left[:25] = db.batch_write_item(RequestItems={table: left[:25]})["UnprocessedItems"].get(table, [])
    return vectors


def statuses(db: BaseClient, table: str) -> list[str]:
    described = db.describe_table(TableName=table)["Table"]
    return [described["TableStatus"], *(it["IndexStatus"] for it in described.get("VectorIndexes", []))]


def await_neighbours(db: BaseClient, table: str, vectors: Vectors) -> None:
    """Waits until twenty searches find their own vector first, and 95 % of its true neighbours."""

    def recall() -> float:
        hits = 0
        for query in random.Random(1).sample(list(vectors.values()), 20):
            answer = db.search_vectors(TableName=table, IndexName="similar", SearchVector=numbers(query), TopK=10)
            found = [result["Item"]["pk"]["S"] for result in answer["SearchResults"]]
            true = [key for _, key in sorted((math.dist(query, vector), key) for key, vector in vectors.items())[:10]]
            assert len(set(found)) == len(found)
            if found[:1] != true[:1] or not vectors.keys() >= set(found):
                return 0
            hits += len(set(found) & set(true))
        return hits / 200

    until(lambda: statuses(db, table) == ["ACTIVE", "ACTIVE"], explain=lambda: statuses(db, table))
    until(lambda: recall() >= 0.95, explain=recall)


@pytest.mark.long
def test_an_encrypted_index_survives_splits_a_lost_node_and_a_restore(tmp_path: Path) -> None:
    def index_partitions() -> int:
        return sum(it.get("indexName") == "similar" for it in region.admin("/v1/tables/docs/partitions")["partitions"])

    with started(tmp_path, 3, partition_size_bytes="1048576") as region:
        db, text = region.db, {"S": MARKER + os.urandom(500).hex()}
        region.create_table("docs", VectorIndexes=[INDEX])
        vectors = fill(db, "docs", range(600), text=text)
        await_neighbours(db, "docs", vectors)
        before = index_partitions()
        vectors |= fill(db, "docs", range(600, 8000), text=text)
        until(lambda: index_partitions() > before)
        await_neighbours(region.client(node=2), "docs", vectors)

        region.kill(2)
        vectors |= fill(db, "docs", range(0, 8000, 3), seed=1)
        for key in map(str, range(200)):
            db.delete_item(TableName="docs", Key={"pk": {"S": key}})
            del vectors[key]
        await_neighbours(db, "docs", vectors)
        region.start(2)
        until(region.is_ready)
        for node in range(3):
            await_neighbours(region.client(node=node), "docs", vectors)

        db.restore_table_from_backup(BackupArn=back_up(region, "docs"), TargetTableName="restored")
        await_neighbours(db, "restored", vectors)
        assert marked(tmp_path) == set()


@pytest.mark.long
def test_an_index_follows_to_another_region(tmp_path: Path) -> None:
    with paired(tmp_path, PORTS) as (berlin, paris):
        berlin.create_table("docs", VectorIndexes=[INDEX])
        vectors = fill(berlin.db, "docs", range(30))
        berlin.replicate("docs", paris)
        vectors |= fill(paris.db, "docs", range(30, 60))
        for region in (berlin, paris):
            await_neighbours(region.db, "docs", vectors)
        paris.db.update_table(TableName="docs", VectorIndexUpdates=[{"Delete": {"IndexName": "similar"}}])
        until(lambda: statuses(berlin.db, "docs") == statuses(paris.db, "docs") == ["ACTIVE"])
        berlin.db.update_table(TableName="docs", VectorIndexUpdates=[{"Create": INDEX}])
        await_neighbours(paris.db, "docs", vectors)


@pytest.mark.long
def test_expired_items_leave_an_index_whose_codes_do_not_fit_the_cache(tmp_path: Path) -> None:
    with dev_node(tmp_path / "node", "--ttl-scan-seconds=1", "--vector-cache-bytes=1000") as url:
        db = conformance.make_client(url)
        table = conformance.create_table(db, VectorIndexes=[INDEX])
        lasting = fill(db, table, range(2000))
        await_neighbours(db, table, lasting | fill(db, table, range(2000, 2300), ends={"N": str(int(time.time()))}))
        db.update_time_to_live(TableName=table, TimeToLiveSpecification={"Enabled": True, "AttributeName": "ends"})
        await_neighbours(db, table, lasting)


def test_a_search_needs_its_action_on_the_index(tmp_path: Path) -> None:
    with started(tmp_path, has_key=False) as region:
        root = Caller(region.url("api"))
        table = root.new_table(VectorIndexes=[INDEX])
        search = {"TableName": table["TableName"], "IndexName": "similar", "SearchVector": numbers([1] * 8), "TopK": 1}
        for statement, outcome in (
            (allow("dynamodb:SearchVectors", table["VectorIndexes"][0]["IndexArn"]), None),
            (allow("dynamodb:SearchVectors", table["TableArn"]), DENIED),
            (allow(["dynamodb:Query", "dynamodb:Scan"]), DENIED),
        ):
            assert code(root.new_user(statement).call("SearchVectors", search)) == outcome


def test_a_table_for_each_tenant_keeps_tenants_apart(tmp_path: Path) -> None:
    with started(tmp_path, has_key=False) as region:
        root = Caller(region.url("api"))
        tables = {name: root.new_table(TableName=f"docs-{name}", VectorIndexes=[INDEX]) for name in ("ann", "bob")}
        own = allow("dynamodb:SearchVectors", "arn:aws:dynamodb:*:*:table/docs-${aws:PrincipalTag/tenant}/index/*")
        for tenant in tables:
            user = root.new_user(own)
            root.client("iam").tag_user(UserName=user.name, Tags=[{"Key": "tenant", "Value": tenant}])
            search = {"IndexName": "similar", "SearchVector": numbers([1] * 8), "TopK": 1}
            outcomes = {
                name: code(user.call("SearchVectors", search | {"TableName": f"docs-{name}"})) for name in tables
            }
            assert outcomes == {name: None if name == tenant else DENIED for name in tables}


def test_a_new_index_says_what_it_skips_and_a_vector_may_have_types(node: str) -> None:
    stator = Stator("--endpoint", node)
    stator("create-table", "skips", "id")
    for key, vector in (("a", "[1, 0]"), ("b", "[1, 0, 0]")):
        stator("put", "skips", f"id={key}", f"v:={vector}")
    assert "skips 1 of 2 items" in stator("update-table", "skips", "--vector-index=similar=v,2,euclidean").err
    for text in ('[{"N": "1"}, {"N": "0"}]', '"1","0"'):
        assert stator.lines("search", "skips", text, "--attributes=id") == [{"Score": 0, "Item": {"id": "a"}}]


def test_the_command_line_and_the_console_search(node: str, page: Page, tmp_path: Path) -> None:
    stator = Stator("--endpoint", node)
    stator("create-table", "notes", "id", "--vector-index=similar=v,2,euclidean,hash=team,filter=year:N")
    rows = [(HOSTILE, "a", 2025, [1, 0]), ("new", "a", 2026, [1, 2]), ("foreign", "b", 2026, [1, 0])]
    lines = (json.dumps(dict(zip(("id", "team", "year", "v"), row, strict=True))) for row in rows)
    (tmp_path / "notes.jsonl").write_text("\n".join(lines))
    stator("import", "notes", tmp_path / "notes.jsonl")
    until(lambda: len(stator.lines("search", "notes", "[1, 0]", "--filter=team = 'a'")) == 2)
    found = stator.lines("search", "notes", "[1, 0]", "--filter=team = 'a' AND year > 2025", "--attributes=id")
    assert found == [{"Score": 2, "Item": {"id": "new"}}]
    assert "HASH" in stator("search", "notes", "[1, 0]", code=1).err
    (tmp_path / "v.npy").write_bytes(b"\x93NUMPY\x01\x00")
    assert "savetxt" in stator("search", "notes", "--file", tmp_path / "v.npy", code=1).err

    visit(page, node, "tables/notes/vectors")
    labelled(page, "Search vector").fill("[1, 0]")
    labelled(page, "team").fill("a")
    press(page, "Search")
    expect(page.locator("tbody tr")).to_contain_text([HOSTILE, "2.0000"])
    press(page.locator("tbody tr").last, "Similar")
    expect(page.locator("tbody tr")).to_contain_text(["new", HOSTILE])


def test_the_console_leads_from_an_item_to_similar_ones_and_back(node: str, page: Page) -> None:
    stator = Stator("--endpoint", node)
    stator("create-table", "wide", "id", "--vector-index=similar=v,2,euclidean,hash=team,filter=year:N")
    texts = [f"text{number}={'long ' * 20}" for number in range(12)]
    for key, vector in (("near", [1, 0]), ("far", [1, 2])):
        stator("put", "wide", f"id={key}", "team=a", "year:=2026", f"v:={vector}", *texts)
    until(lambda: len(stator.lines("search", "wide", "[1, 0]", "--filter=team = 'a'")) == 2)

    visit(page, node, "tables/wide/indexes")
    expect(page.locator("tbody tr")).to_contain_text(["Vector"])
    visit(page, node, "tables/wide/items?pk=far")
    dialog(page).get_by_role("link", name="Find similar").click()
    expect(page.locator("tbody tr")).to_contain_text(["far", "2.0000"])
    expect(page.get_by_text("A lower score is nearer.")).to_be_visible()
    screenshot(page, "vectors")
    similar = page.get_by_role("button", name="Similar", exact=True).first
    fields = (labelled(page, "Comparison of year"), labelled(page, "year"))
    button, operator, value = (it.evaluate("it => it.getBoundingClientRect().right") for it in (similar, *fields))
    assert button < page.evaluate("innerWidth") and operator < value
    page.get_by_role("link", name="near", exact=True).click()
    expect(dialog(page)).to_contain_text("Edit item")


@pytest.mark.long
def test_the_recall_holds_for_dense_points(node: str, tmp_path: Path) -> None:
    stator, chance = Stator("--endpoint", node), random.Random(1)
    cities = [(52.5, 13.4), (40.7, -74.0)]
    points = {str(key): [round(chance.gauss(it, 0.08), 5) for it in cities[key % 2]] for key in range(60_000)}
    (tmp_path / "points.jsonl").write_text(
        "\n".join(json.dumps({"pk": k, "all": "a", "v": v}) for k, v in points.items())
    )
    stator("create-table", "points", "pk", "--vector-index=similar=v,2,euclidean,hash=all")
    stator("import", "points", tmp_path / "points.jsonl")
    db = conformance.make_client(node)
    until(lambda: db.describe_table(TableName="points")["Table"]["VectorIndexes"][0]["ItemCount"] == len(points))

    def search(query: list[float]) -> list[Json]:
        """Returns nothing if a busy machine has not finished the search in time."""
        done = stator(
            "search", "points", json.dumps(query), "--filter=all = 'a'", "--attributes=pk", "-ojson", code=None
        )
        return [json.loads(line) for line in done.out.splitlines()]

    hits = 0
    for query in chance.sample(list(points.values()), 10):
        found = eventually(functools.partial(search, query), 300)
        true = sorted((math.dist(query, point), key) for key, point in points.items())[:10]
        hits += len({it["Item"]["pk"] for it in found} & {key for _, key in true})
    assert hits >= 95


@pytest.mark.long
@pytest.mark.skipif("STATOR_CLIENTS" not in os.environ, reason="needs the programs of client-requirements.txt")
def test_langchain_works_unchanged(node: str) -> None:
    command = [f"{os.environ['STATOR_CLIENTS']}/python", str(ROOT / "tests/tools/langchain_search.py")]
    variables = environment(AWS_ENDPOINT_URL=node, AWS_DEFAULT_REGION=conformance.REGION)
    subprocess.run(command, env=variables, check=True, timeout=300)
