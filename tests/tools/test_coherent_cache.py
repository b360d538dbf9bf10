"""A coherent cache in front of Stator: what ends an entry, what does not, and when hits pause."""

import concurrent.futures
import contextlib
import signal
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from access_support import Caller, allow, policy, strings
from botocore.exceptions import ClientError
from coherent_support import INDEX, Table, await_hit, item, metric, ops_page, paused_tables
from conftest import conformance
from harness import DaxProxy, DevNode, write_credentials
from regions import until
from test_access_cache import key_flags

pytestmark = pytest.mark.extended


@dataclass
class Site:
    node: DevNode
    folder: Path

    @property
    def admin(self) -> Caller:
        return Caller(self.node.url)

    @contextlib.contextmanager
    def cache(self, name: str, *flags: str, key: Caller | None = None) -> Iterator[DaxProxy]:
        own = ["--coherent", f"--credentials-file={self.folder / 'credentials.json'}", *key_flags(key or self.admin)]
        with DaxProxy("serve", self.folder / name, self.node.url, *own, *flags, env={}).killed_at_exit() as cache:
            yield cache

    def table(self, cache: DaxProxy) -> tuple[Table, Table]:
        """Creates a table without a stream. Returns it as seen directly, and through the cache."""
        direct = Table.create(self.admin.client("dynamodb"))
        return direct, direct.at(self.admin.at(cache.url).client("dynamodb"))


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("coherent")
    write_credentials(folder, conformance.ACCESS_KEY, conformance.SECRET_KEY)
    flags = [f"--credentials-file={folder / 'credentials.json'}", "--ttl-scan-seconds=1"]
    with DevNode(folder / "node", *flags, env={}).killed_at_exit() as node:
        yield Site(node, folder)


@pytest.fixture(scope="module")
def cache(site: Site) -> Iterator[DaxProxy]:
    with site.cache("cache") as running:
        yield running


def update(table: Table) -> None:
    table.client.update_item(
        TableName=table.name, Key=strings(pk="a"), AttributeUpdates={"v": {"Action": "ADD", "Value": {"N": "1"}}}
    )


def batch(table: Table) -> None:
    table.client.batch_write_item(RequestItems={table.name: [{"PutRequest": {"Item": item("a", 2)}}]})


def transaction(table: Table) -> None:
    table.client.transact_write_items(TransactItems=[{"Put": {"TableName": table.name, "Item": item("a", 2)}}])


def statement(table: Table) -> None:
    table.client.execute_statement(Statement=f"UPDATE \"{table.name}\" SET v = 2 WHERE pk = 'a'")


def deletion(table: Table) -> None:
    table.delete("a")


def expiry(table: Table) -> None:
    specification = {"Enabled": True, "AttributeName": "v"}
    table.put("a", int(time.time()) - 1)
    table.client.update_time_to_live(TableName=table.name, TimeToLiveSpecification=specification)


def replacement(table: Table) -> None:
    table.client.delete_table(TableName=table.name)
    until(lambda: table.name not in table.client.list_tables()["TableNames"])
    Table.create(table.client, TableName=table.name).put("a", 2)


@pytest.mark.parametrize("change", [update, batch, transaction, statement, deletion, expiry, replacement])
def test_each_source_of_change_ends_each_kind_of_entry(
    site: Site, cache: DaxProxy, change: Callable[[Table], None]
) -> None:
    direct, cached = site.table(cache)
    cached.await_hits("a", {})
    direct.put("a", 1)
    cached.await_hits("a", {"a": 1})
    change(direct)
    cached.await_hits("a", {} if change in (deletion, expiry) else {"a": 2})


def test_a_write_through_the_cache_shows_at_once_in_a_scan(site: Site, cache: DaxProxy) -> None:
    _, cached = site.table(cache)
    for value in range(20):
        cached.scan()
        cached.put("a", value)
        assert [cached.scan()[0], cached.query("a")[0]] == [{"a": value}] * 2
    cached.delete("a")
    assert cached.scan()[0] == {}


def test_an_entry_outlasts_the_writes_of_other_keys(site: Site, cache: DaxProxy) -> None:
    direct, cached = site.table(cache)
    direct.put("quiet", 1)
    cached.await_hits("quiet", {"quiet": 1})
    misses = metric(cache, "stator_dax_query_cache_misses_total")
    for value in range(30):
        (direct, cached)[value % 2].put("busy", value, index_key=f"busy-{value}")
        assert [read("quiet")[0] for read in (cached.query, cached.query_index)] == [{"quiet": 1}] * 2
    # The feed has now reported all these writes.
    direct.put("busy", 99)
    until(lambda: cached.get("busy")[0] == {"busy": 99})
    for read in (cached.query, cached.query_index):
        await_hit(read, "quiet", {"quiet": 1})
    assert 0 < metric(cache, "stator_dax_query_cache_misses_total") <= misses + 1


def test_an_item_that_moves_ends_the_pages_of_both_index_keys(site: Site, cache: DaxProxy) -> None:
    direct, cached = site.table(cache)
    direct.put("a", 1, index_key="old")
    await_hit(cached.query_index, "old", {"a": 1})
    await_hit(cached.query_index, "new", {})
    direct.put("a", 1, index_key="new")
    await_hit(cached.query_index, "old", {})
    await_hit(cached.query_index, "new", {"a": 1})


def test_the_pages_of_a_deleted_index_end(site: Site, cache: DaxProxy) -> None:
    direct, cached = site.table(cache)
    await_hit(cached.query_index, "a", {})
    direct.client.update_table(TableName=direct.name, GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": INDEX}}])

    def is_refused() -> bool:
        with contextlib.suppress(ClientError):
            cached.query_index("a")
            return False
        return True

    until(is_refused, 30)


def test_a_counter_with_four_writers_stays_cached_and_exact(site: Site, cache: DaxProxy) -> None:
    _, cached = site.table(cache)
    cached.put("a", 0)
    await_hit(cached.get, "a", {"a": 0})
    fills = metric(cache, "stator_dax_item_cache_fills_total")

    def write_and_read(_: int) -> None:
        for count in range(1, 51):
            update(cached)
            assert cached.get("a")[0]["a"] >= count

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(write_and_read, range(4)))
    assert cached.get("a")[0] == {"a": 200}
    assert metric(cache, "stator_dax_item_cache_fills_total") - fills <= 200 * 0.2


def test_an_explicit_ttl_holds(site: Site) -> None:
    with site.cache("short-lived", "--item-ttl-millis=500", "--query-ttl-millis=500") as cache:
        _, cached = site.table(cache)
        cached.await_hits("a", {})
        time.sleep(0.6)
        assert [read("a")[1] for read in (cached.get, cached.query)] == ["miss"] * 2


def test_a_key_that_may_not_scan_gets_no_keys_no_hits_and_a_remedy(site: Site) -> None:
    user = site.admin.new_user(allow(["dynamodb:GetItem", "dynamodb:Describe*"]))
    with site.cache("limited", key=user) as cache:
        direct, cached = site.table(cache)
        cached.get("a")
        direct.put("a", 1)
        until(lambda: paused_tables(cache, "denied") == 1)
        assert [cached.get("a") for _ in range(2)] == [({"a": 1}, "miss")] * 2
        assert metric(cache, "stator_dax_coherence_changes_total") == 0
        until(lambda: all(text in ops_page(cache, "readyz") for text in (direct.name, "dynamodb:Scan")))

        remedy = policy(allow("dynamodb:Scan"))
        site.admin.client("iam").put_user_policy(UserName=user.name, PolicyName="feed", PolicyDocument=remedy)
        await_hit(cached.get, "a", {"a": 1})
        until(lambda: paused_tables(cache, "denied") == 0)


def test_a_pause_keeps_the_entries_and_bounds_the_load(site: Site) -> None:
    permits, readers = 8, 24
    with site.cache("paused", f"--requests-max={permits}") as cache:
        direct, cached = site.table(cache)
        direct.put("a", 1)
        await_hit(cached.get, "a", {"a": 1})
        await_hit(cached.get, "untouched", {})

        def read(_: int) -> str:
            try:
                return Table(site.admin.at(cache.url).client("dynamodb"), direct.name).get("a")[1]
            except ClientError as error:
                return str(error.response["Error"]["Code"])

        with concurrent.futures.ThreadPoolExecutor(readers) as pool:
            site.node.signal(signal.SIGSTOP)
            try:
                until(lambda: paused_tables(cache, "unreachable") == 1)
                until(lambda: direct.name in ops_page(cache, "readyz"))
                outcomes = [pool.submit(read, number) for number in range(readers)]
                until(lambda: sum(outcome.done() for outcome in outcomes) >= readers - permits)
            finally:
                site.node.signal(signal.SIGCONT)
        results = [outcome.result() for outcome in outcomes]
        assert "hit" not in results
        assert results.count("ThrottlingException") >= readers - permits, results
        await_hit(cached.get, "a", {"a": 1})
        fills = metric(cache, "stator_dax_item_cache_fills_total")
        assert cached.get("untouched") == ({}, "hit")
        assert metric(cache, "stator_dax_item_cache_fills_total") == fills


def test_a_sidecar_counts_the_tables_that_its_cluster_has_paused(site: Site) -> None:
    gauge = "stator_dax_sidecar_paused_tables"
    flags = key_flags(site.admin)
    with (
        site.cache("with-sidecar") as cache,
        DaxProxy("sidecar", site.folder / "sidecar", cache.url, *flags, env={}).killed_at_exit() as near,
    ):
        _, cached = site.table(near)
        await_hit(cached.get, "a", {})
        site.node.signal(signal.SIGSTOP)
        try:
            until(lambda: metric(near, gauge) == 1)
        finally:
            site.node.signal(signal.SIGCONT)
        until(lambda: metric(near, gauge) == 0)
