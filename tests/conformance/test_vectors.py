"""Vector indexes and SearchVectors."""

from collections.abc import Callable
from typing import Any

import pytest
from botocore.client import BaseClient
from jobs import Tables, active, available, back_up, tables, until  # noqa: F401

Json = dict[str, Any]
Call = Callable[..., Any]
INVALID = "One or more parameter values were invalid"
CONDITION = "SearchConditionExpression"
DEFINED = [{"AttributeName": name, "AttributeType": kind} for name, kind in (("shop", "S"), ("price", "N"), ("tag", "S"))]


def numbers(*values: float) -> list[Json]:
    return [{"N": str(value)} for value in values]


def plain(value: str | int) -> Json:
    return {"S" if isinstance(value, str) else "N": str(value)}


def item(key: str, *vector: float, **attributes: str | int) -> Json:
    return {"pk": plain(key), "v": {"L": numbers(*vector)}, **{name: plain(it) for name, it in attributes.items()}}


def index(name: str = "cosine", distance: str = "COSINE", **members: object) -> Json:
    required = {"VectorAttribute": {"AttributeName": "v"}, "Dimensions": 2, "Projection": {"ProjectionType": "ALL"}}
    return {"IndexName": name, "DistanceFunction": distance, **required, **members}


def schema(**roles: str) -> list[Json]:
    return [{"AttributeName": name, "SearchSchemaElementType": role} for name, role in roles.items()]


def request(table: str, name: str = "cosine", **members: object) -> Json:
    return {"TableName": table, "IndexName": name, "SearchVector": numbers(1, 0), "TopK": 10, **members}


def where(table: str, condition: str) -> Json:
    known: dict[str, str | int] = {":east": "east", ":west": "west", ":red": "red", ":5": 5, ":20": 20}
    values = {name: plain(value) for name, value in known.items() if name in condition}
    return request(table, "by-shop", SearchConditionExpression=condition, ExpressionAttributeValues=values)


def keys(client: BaseClient, asked: Json) -> str:
    return "".join(result["Item"]["pk"]["S"] for result in client.search_vectors(**asked)["SearchResults"])


def await_keys(client: BaseClient, asked: Json, expected: str) -> None:
    until(f"the results {expected}", lambda: keys(client, asked) == expected)


def await_indexes(client: BaseClient, table: str, *names: str) -> None:
    def statuses() -> dict[str, str]:
        return {it["IndexName"]: it["IndexStatus"] for it in active(client, table).get("VectorIndexes", [])}

    until(f"the indexes {names}", lambda: statuses() == dict.fromkeys(names, "ACTIVE"))


ITEMS = [
    item("a", 2, 0, shop="east", price=5, tag="red", title="first", other="x"),
    item("b", 4, 3, shop="east", price=20, tag="blue"),
    item("c", 0, 1, shop="east"),
    item("d", -3, 4, shop="west", price=5),
    item("e", -1, 0),
    {"pk": plain("no vector"), "shop": plain("east")},
]
INDEXES = [
    index(),
    index("euclidean", "EUCLIDEAN", Projection={"ProjectionType": "KEYS_ONLY"}),
    index("product", "DOT_PRODUCT"),
    index(
        "by-shop",
        Projection={"ProjectionType": "INCLUDE", "NonKeyAttributes": ["title"]},
        SearchSchema=schema(shop="HASH", price="INLINE_FILTER", tag="INLINE_FILTER"),
    ),
]


@pytest.fixture(scope="module")
def shop(client: BaseClient, tables: Tables) -> str:
    table: str = tables.make(ITEMS, extra=DEFINED, VectorIndexes=INDEXES)
    for name in ("cosine", "euclidean", "product"):
        until("all entries", lambda name=name: len(keys(client, request(table, name))) == 5)
    await_keys(client, where(table, "shop = :east"), "abc")
    await_keys(client, where(table, "shop = :west"), "d")
    return table


def test_the_description_repeats_the_definitions(client: BaseClient, shop: str) -> None:
    table = active(client, shop)
    assert "GlobalSecondaryIndexes" not in table
    for given in INDEXES:
        (found,) = [it for it in table["VectorIndexes"] if it["IndexName"] == given["IndexName"]]
        del found["ItemCount"], found["IndexSizeBytes"]
        assert found == {**given, "IndexStatus": "ACTIVE", "IndexArn": f"{table['TableArn']}/index/{given['IndexName']}"}


def test_each_distance_has_its_scores_and_order(client: BaseClient, shop: str) -> None:
    for name, order, scores in (
        ("cosine", "abcde", [0, 0.2, 1, 1.6, 2]),
        ("euclidean", "acebd", [1, 2**0.5, 2, 18**0.5, 32**0.5]),
        ("product", "baced", [4, 2, 0, -1, -3]),
    ):
        results = client.search_vectors(**request(shop, name))["SearchResults"]
        assert [result["Score"] for result in results] == pytest.approx(scores, abs=1e-6)
        assert keys(client, request(shop, name)) == order
        assert keys(client, request(active(client, shop)["TableArn"], name, TopK=2)) == order[:2]


def test_a_result_has_the_vector_only_on_request(client: BaseClient, shop: str) -> None:
    for asked, names in (
        (request(shop), "pk shop price tag title other"),
        (request(shop, "euclidean"), "pk"),
        (where(shop, "shop = :east"), "pk shop price tag title"),
        (request(shop, "euclidean", ProjectionExpression="v, title"), "v"),
    ):
        assert client.search_vectors(**asked)["SearchResults"][0]["Item"] == {it: ITEMS[0][it] for it in names.split()}


def test_conditions_apply_before_the_limit(client: BaseClient, shop: str) -> None:
    for condition, expected in {
        "tag = :red": "a",
        "tag <> :red": "bc",
        "price > :5": "b",
        ":20 > price": "a",
        "price <= :5": "a",
        "price BETWEEN :5 AND :20": "ab",
        "tag IN (:red, :west)": "a",
        "(price >= :20 OR attribute_not_exists(price))": "bc",
        "NOT attribute_exists(tag)": "c",
        "price < :5": "",
    }.items():
        assert keys(client, where(shop, f"shop = :east AND {condition}") | {"TopK": 2}) == expected, condition


def test_wrong_conditions_are_refused(client: BaseClient, shop: str, invalid: Call) -> None:
    exact = f"{CONDITION} must use = on the HASH attribute, not inside OR or NOT; HASH attribute: shop"
    for rest, message in {
        "OR tag = :red": exact,
        "AND shop = :west": f"{CONDITION} must contain only one condition on the HASH attribute; "
        "to search more than one HASH value, make one SearchVectors call for each value",
        "AND title = :red": f"{CONDITION} must not contain any attributes that is not in SearchSchema. Invalid attribute: title",
        "AND tag < :red": f"{CONDITION} allows this operator only on Number (N) attributes; operator: <, attribute: tag, attribute type: S",
        "AND price = :red": f"Type of 'price' attribute in {CONDITION} (S) does not match type in search schema (N)",
        "AND tag.x = :red": f"Invalid {CONDITION}: {CONDITION} cannot have conditions on nested attributes",
        "AND begins_with(tag, :red)": f"Invalid {CONDITION}: The function is not allowed in a search condition; function: begins_with",
        "AND tag = :red " * 50: f"Invalid {CONDITION}: The expression contains too many conditions; number of conditions: 51, maximum: 50",
    }.items():
        invalid(message, client.search_vectors, **where(shop, f"shop = :east {rest}"))


def test_wrong_reads_are_refused(client: BaseClient, shop: str, invalid: Call, refused: Call) -> None:
    for message, asked in {
        "The table does not have the specified index: none": request(shop, "none"),
        f"{CONDITION} must be provided when SearchSchema has a HASH key": request(shop, "by-shop"),
        "Provided TopK value '101' is out of valid range. The value must be between 1 and 100 inclusive": request(shop, TopK=101),
        "Input search vector dimension 1 does not match vector index dimension 2": request(shop, SearchVector=numbers(1)),
        "Search vector contains invalid values. All values in the search vector must be a 32-bit floating-point number "
        "attribute": request(shop, SearchVector=[{"L": numbers(1, 0)}]),
    }.items():
        invalid(message, client.search_vectors, **asked)
    assert refused(client.search_vectors, **request("no-such-table")).message == "Requested resource not found"
    named = {"TableName": shop, "IndexName": "cosine"}
    invalid("Scan operation not supported on this index type.", client.scan, **named)
    query = {"KeyConditionExpression": "pk = :a", "ExpressionAttributeValues": {":a": plain("a")}}
    invalid("Query operation not supported on this index type.", client.query, **named, **query)
    assert refused(client.execute_statement, Statement=f'SELECT * FROM "{shop}"."cosine"').code == "ValidationException"


def test_no_write_stores_a_wrong_vector(client: BaseClient, shop: str, invalid: Call, refused: Call) -> None:
    expected, key = "Expected: 32-bit floating point number", {"pk": plain("wrong")}
    for problem, value in {
        "size for parameter v, Expected: 2, Actual: 1": {"L": numbers(1)},
        f"type for parameter v[1], {expected}, Actual: S.": {"L": [plain(1), plain("1")]},
        f"type for parameter v, {expected} list": plain("1,2"),
    }.items():
        message, put = f"{INVALID}. Invalid {problem} IndexName: by-shop", {"Item": {**key, "v": value}}
        update = {"TableName": shop, "Key": key, "UpdateExpression": "SET v = :v", "ExpressionAttributeValues": {":v": value}}
        invalid(message, client.put_item, TableName=shop, **put)
        invalid(message, client.update_item, **update)
        invalid(message, client.batch_write_item, RequestItems={shop: [{"PutRequest": put}]})
        refused(client.transact_write_items, TransactItems=[{"Update": update}])
    assert "IndexName: by-shop" in refused(client.put_item, TableName=shop, Item=item("wrong", 1, 1, shop="")).message
    assert "Item" not in client.get_item(TableName=shop, Key=key, ConsistentRead=True)


def test_wrong_definitions_are_refused(client: BaseClient, tables: Tables, shop: str, invalid: Call, refused: Call) -> None:
    for message, indexes in {
        "Number of dimensions must be between 1 and 4096 inclusive.": [index(Dimensions=4097)],
        "VectorIndex count exceeds the per-table limit of 5": [index(f"index-{at}") for at in range(6)],
        "Conflicting attribute definition for 'v'. All VectorIndexes on the same vector attribute must use the same "
        "dimensions.": [index(), index("other", Dimensions=3)],
        "One element in SearchSchema is not defined in attribute definitions": [index(SearchSchema=schema(shop="HASH"))],
        "Value '2' at 'SearchSchema' failed to satisfy constraint: Member must have HASH count less than or equal to "
        "1": [index(SearchSchema=schema(pk="HASH", shop="HASH"))],
    }.items():
        invalid(f"{INVALID}: {message}", tables.make, VectorIndexes=indexes)
    provisioned = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}}
    on_demand = f"{INVALID}: Vector indexes are only supported for PAY_PER_REQUEST tables"
    invalid(on_demand, tables.make, VectorIndexes=[index()], **provisioned)
    invalid(on_demand, client.update_table, TableName=shop, **provisioned)
    deletions = [{"Delete": {"IndexName": name}} for name in ("none", "cosine")]
    assert refused(client.update_table, TableName=shop, VectorIndexUpdates=deletions).code == "LimitExceededException"
    unknown = refused(client.update_table, TableName=shop, VectorIndexUpdates=deletions[:1])
    assert unknown.message == f"Requested resource not found: Index none for table {shop}"
    as_global = refused(client.update_table, TableName=shop, GlobalSecondaryIndexUpdates=deletions[1:])
    assert as_global.code == "ResourceNotFoundException"


def test_a_new_index_has_earlier_items_and_follows_writes(client: BaseClient, tables: Tables, invalid: Call) -> None:
    table = tables.make([*ITEMS, item("too long", 1, 0, 0)])
    begun = client.update_table(TableName=table, VectorIndexUpdates=[{"Create": index()}])["TableDescription"]
    assert begun["VectorIndexes"][0]["IndexStatus"] == "CREATING"
    client.put_item(TableName=table, Item=item("f", 1, 1))
    await_indexes(client, table, "cosine")
    await_keys(client, request(table), "abfcde")

    client.delete_item(TableName=table, Key={"pk": plain("a")})
    client.update_item(TableName=table, Key={"pk": plain("b")}, UpdateExpression="REMOVE v")
    client.transact_write_items(TransactItems=[{"Put": {"TableName": table, "Item": item("e", 9, 1)}}])
    await_keys(client, request(table), "efcd")

    client.update_table(TableName=table, VectorIndexUpdates=[{"Delete": {"IndexName": "cosine"}}])
    await_indexes(client, table)
    invalid("The table does not have the specified index: cosine", client.search_vectors, **request(table))
    client.put_item(TableName=table, Item=item("any length", 1))


def test_a_vector_is_metered_at_four_bytes_a_dimension(client: BaseClient, tables: Tables) -> None:
    table = tables.make(VectorIndexes=[index(Dimensions=1536, VectorAttribute={"AttributeName": "emb"})])
    key, vector = {"pk": plain("v1")}, numbers(*[0.123456789012345] * 1536)
    metered = {"TableName": table, "ReturnConsumedCapacity": "INDEXES"}
    first, again = (client.put_item(Item={**key, "emb": {"L": vector}}, **metered)["ConsumedCapacity"] for _ in range(2))
    assert (first["CapacityUnits"], first["VectorIndexes"]) == (7, {"cosine": {"VectorWriteRequestBytes": 6151}})
    assert "VectorIndexes" not in again
    read = client.get_item(Key=key, ConsistentRead=True, **metered)
    assert (read["ConsumedCapacity"]["CapacityUnits"], read["Item"]["emb"]["L"]) == (2, vector)

    asked = request(table, SearchVector=vector) | metered
    await_keys(client, asked, "v1")
    small, large = (client.search_vectors(**asked, ProjectionExpression=it)["ConsumedCapacity"] for it in ("pk", "emb"))
    assert list(small) == ["VectorSearchRequestBytes"]
    assert 1024 <= small["VectorSearchRequestBytes"] < large["VectorSearchRequestBytes"]


def test_a_restore_rebuilds_the_chosen_indexes(client: BaseClient, tables: Tables, shop: str, back_up: Call, refused: Call) -> None:
    backup, table = back_up(shop), tables.new_name()
    assert len(available(client, backup)["SourceTableFeatureDetails"]["VectorIndexes"]) == len(INDEXES)
    restore = {"BackupArn": backup, "TargetTableName": table}
    assert refused(client.restore_table_from_backup, **restore, VectorIndexOverride=[index("new")]).code == "ValidationException"
    client.restore_table_from_backup(**restore, VectorIndexOverride=INDEXES[1:2])
    await_indexes(client, table, "euclidean")
    await_keys(client, request(table, "euclidean"), "acebd")
