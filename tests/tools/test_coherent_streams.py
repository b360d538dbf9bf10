"""A cache in front of an endpoint that behaves as Amazon documents. It has streams, and no change feed."""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from amazon import Amazon, amazon_before
from amazon_stream import A_DAY, BUSY, RefusalError, Shape, Stream
from coherent_support import Table, await_hit, metric, ops_page, paused_tables
from conftest import conformance
from harness import DaxProxy, DevNode
from regions import until

pytestmark = pytest.mark.extended

STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
SHAPES = {
    "plain": Shape(),
    "a day of history": Shape(history=A_DAY),
    "busy": BUSY,
    "short shards that are listed late": Shape(shard_records=3, empty_pages=2, listing_delay_seconds=0.5),
    "several pages of shards": Shape(partitions=12, history=A_DAY[-3:], shards_per_description=10),
}


@dataclass
class Site:
    amazon: Amazon
    cache: DaxProxy
    direct: Table
    cached: Table

    @property
    def stream(self) -> Stream:
        described = self.direct.client.describe_table(TableName=self.direct.name)["Table"]
        return self.amazon.stream(described["LatestStreamArn"])

    def sees(self, key: str, value: int) -> None:
        self.direct.put(key, value)
        await_hit(self.cached.get, key, {key: value})


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with DevNode(tmp_path_factory.mktemp("store"), data=None).killed_at_exit() as node:
        yield node.url


@contextlib.contextmanager
def site_of(store: str, folder: Path, *flags: str, shape: Shape | None = None, stream: bool = True) -> Iterator[Site]:
    direct = Table.create(conformance.make_client(store), **({"StreamSpecification": STREAM} if stream else {}))
    with amazon_before(store, shape) as amazon, DaxProxy("dev", folder, amazon.url, *flags).killed_at_exit() as cache:
        yield Site(amazon, cache, direct, direct.at(conformance.make_client(cache.url, retries={"max_attempts": 9})))


@pytest.mark.parametrize("shape", SHAPES)
def test_other_writers_show_in_each_shape_of_stream(store: str, tmp_path: Path, shape: str) -> None:
    with site_of(store, tmp_path, "--coherent", shape=SHAPES[shape]) as site:
        # The history is older than the first read of the cache.
        history = site.stream.closed()
        site.sees("quiet", 1)
        fills = metric(site.cache, "stator_dax_item_cache_fills_total")
        for value in range(1, 5):
            for number in range(20):
                site.direct.put(f"other-{number}", value)
            site.sees("a", value)
        await_hit(site.cached.get, "quiet", {"quiet": 1})
        assert metric(site.cache, "stator_dax_item_cache_fills_total") - fills <= 2 * 4 + 1
        assert not any(shard.calls for shard in history)
        assert "GetRecords LimitExceededException" not in site.amazon.refusals


def test_pages_show_other_writers_despite_throttling(store: str, tmp_path: Path) -> None:
    with site_of(store, tmp_path, "--coherent") as site:
        site.cached.await_hits("a", {})
        assert "has no change feed" in site.cache.log.read_text()  # type: ignore[union-attr]
        site.amazon.fault_every = 7
        site.sees("a", 1)
        site.amazon.fault_every = 0
        site.cached.await_hits("a", {"a": 1})


def test_a_shard_without_a_known_child_allows_no_hit(store: str, tmp_path: Path) -> None:
    with site_of(store, tmp_path, "--coherent", shape=Shape(partitions=1, listing_delay_seconds=600)) as site:
        site.sees("a", 1)
        with site.amazon.lock:
            site.stream.roll_over(0)
        site.direct.put("a", 2)
        until(lambda: site.cached.get("a") == ({"a": 2}, "miss"), 30)
        with site.amazon.lock:
            site.stream.open[0].listed_at = 0
        await_hit(site.cached.get, "a", {"a": 2})


def test_a_role_without_the_actions_of_streams_gives_a_warning_with_the_remedy(store: str, tmp_path: Path) -> None:
    with site_of(store, tmp_path, "--coherent") as site:
        site.amazon.answers["GetRecords"] = RefusalError("AccessDeniedException", "not authorized")
        site.cached.get("a")
        until(lambda: paused_tables(site.cache, "denied") == 1)
        assert site.cached.get("a")[1] == "miss"
        until(lambda: all(text in ops_page(site.cache, "readyz") for text in (site.direct.name, "GetRecords")))
        site.amazon.answers.clear()
        site.sees("a", 1)


def test_a_table_without_a_stream_is_cached_as_without_the_mode(store: str, tmp_path: Path) -> None:
    with site_of(store, tmp_path, "--coherent", stream=False) as site:
        site.cached.put("a", 1)
        await_hit(site.cached.get, "a", {"a": 1})
        site.direct.put("a", 2)
        assert site.cached.get("a") == ({"a": 1}, "hit")
        assert not site.amazon.calls["GetRecords"]


def test_with_fresh_queries_a_write_ends_scans_and_the_index_pages_that_it_touches(store: str, tmp_path: Path) -> None:
    with site_of(store, tmp_path, "--fresh-queries", stream=False) as site:
        cached = site.cached
        site.direct.put("a", 1, index_key="old")
        site.direct.put("b", 1, index_key="other")
        until(lambda: len(site.direct.scan_index()[0]) == 2)
        await_hit(cached.get, "a", {"a": 1})
        await_hit(cached.scan, "", {"a": 1, "b": 1})
        for index_key, expected in {"old": {"a": 1}, "new": {}, "other": {"b": 1}}.items():
            await_hit(cached.query_index, index_key, expected)
        cached.put("a", 2, index_key="new")
        assert cached.scan() == ({"a": 2, "b": 1}, "miss")
        assert [cached.query_index(index_key)[1] for index_key in ("old", "new", "other")] == ["miss", "miss", "hit"]
