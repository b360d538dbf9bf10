"""Hits are made of stored bytes, in the encoding of whoever has read them. Each must equal the store's answer."""

import copy
import itertools
from collections.abc import Iterator
from typing import Any

import botocore.session
import pytest
from amazondax import AmazonDaxClient
from botocore.client import BaseClient
from botocore.exceptions import ClientError
from caches import Cache, outcome
from conftest import make_table, without_metadata
from programs import conformance
from test_python import VALUES, key

Json = dict[str, Any]

PROJECTION = {"ProjectionExpression": "sk, #l[3].k, m.c, absent, ns", "ExpressionAttributeNames": {"#l": "list"}}


@pytest.fixture(scope="module")
def own(node: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cache]:
    with Cache(tmp_path_factory.mktemp("stored"), node) as cache:
        yield cache


@pytest.fixture(scope="module")
def native(own: Cache) -> Iterator[AmazonDaxClient]:
    session = botocore.session.get_session()
    session.set_credentials("local", "local")
    with AmazonDaxClient(session, region_name=conformance.REGION, endpoints=[own.address]) as client:
        yield client


@pytest.fixture
def filled(direct: BaseClient, table: str, pk: Json) -> str:
    """Returns a table that has the sort keys 0 to 2 under `pk`. The last item has only its key."""
    for number, values in enumerate([VALUES, VALUES, {}]):
        direct.put_item(TableName=table, Item={**key(pk, number), **values})
    return table


def read(client: BaseClient | AmazonDaxClient, operation: str, request: Json) -> Json:
    answer: Json = without_metadata(getattr(client, operation)(**copy.deepcopy(request)))
    for items in answer.get("Responses", {}).values():
        items.sort(key=lambda item: item["sk"]["N"])
    # The DAX client gives absent members as null.
    return {name: value for name, value in answer.items() if value is not None}


def reads(table: str, pk: Json, options: Json) -> list[tuple[str, Json]]:
    query = {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": {":p": pk}}
    return [
        *(("get_item", {"TableName": table, "Key": key(pk, number), **options}) for number in range(4)),
        ("batch_get_item", {"RequestItems": {table: {"Keys": [key(pk, number) for number in range(4)], **options}}}),
        *(("query", {"TableName": table, **query, **options, **page}) for page in PAGES),
    ]


PAGES: list[Json] = [{}, {"Limit": 1}, {"Limit": 2}, {"Limit": 2, "ScanIndexForward": False}, {"IndexName": "local"}]


@pytest.mark.parametrize("first", ["native", "json"])
def test_hits_equal_the_store_in_any_order_of_protocols(
    own: Cache, native: AmazonDaxClient, direct: BaseClient, filled: str, pk: Json, first: str
) -> None:
    clients = [native, native, own.client, native] if first == "native" else [own.client, native, native, own.client]
    # A projection comes both before and after the read that changes the encoding.
    requests = [request for options in (PROJECTION, {}, PROJECTION) for request in reads(filled, pk, options)]
    expected = [read(direct, *request) for request in requests]
    for client in clients:
        assert [read(client, *request) for request in requests] == expected
    misses = own.metric("item_cache_misses_total"), own.metric("query_cache_misses_total")
    for client in (native, own.client):
        assert [read(client, *request) for request in requests] == expected
    assert (own.metric("item_cache_misses_total"), own.metric("query_cache_misses_total")) == misses


def test_only_a_miss_consumes_capacity(native: AmazonDaxClient, direct: BaseClient, table: str, pk: Json) -> None:
    def units(operation: str, request: Json, mode: str) -> float:
        consumed = read(native, operation, request | {"ReturnConsumedCapacity": mode})["ConsumedCapacity"]
        (consumed,) = consumed if operation == "batch_get_item" else [consumed]
        assert consumed["TableName"] == table
        assert consumed.get("Table") == ({"CapacityUnits": consumed["CapacityUnits"]} if mode == "INDEXES" else None)
        return float(consumed["CapacityUnits"])

    direct.put_item(TableName=table, Item={**key(pk, 0), "x": {"S": "x" * 5_000}})
    get, *_, batch, query = reads(table, pk, {})[:6]
    assert [units(*request, "TOTAL") for request in (get, batch, query)] == [1.0, 1.5, 1.0]
    for request, mode in itertools.product((get, batch, query), ("TOTAL", "INDEXES")):
        assert units(*request, mode) == 0


def test_a_batch_of_hits_is_refused_as_the_store_would(
    own: Cache, native: AmazonDaxClient, filled: str, pk: Json
) -> None:
    assert outcome(own.client.get_item(TableName=filled, Key=key(pk))) == "miss"
    same = {**key(pk), "sk": {"N": "1.0"}}
    with pytest.raises(ClientError, match="duplicates"):
        own.client.batch_get_item(RequestItems={filled: {"Keys": [key(pk), same]}})
    for client in (own.client, native):
        with pytest.raises(ClientError, match="overlap"):
            client.get_item(TableName=filled, Key=key(pk), ProjectionExpression="m, m.c")


def test_an_item_that_only_dax_clients_read_is_held_once(
    own: Cache, native: AmazonDaxClient, direct: BaseClient, pk: Json
) -> None:
    table = make_table(direct)
    native.put_item(TableName=table, Item={**key(pk), "x": {"S": "x" * 100_000}})
    sizes = [own.metric("item_cache_size_bytes")]
    for client in (native, own.client, native):
        client.get_item(TableName=table, Key=key(pk))
        sizes.append(own.metric("item_cache_size_bytes"))
    assert [round((size - sizes[0]) / 100_000) for size in sizes] == [0, 0, 1, 1]
