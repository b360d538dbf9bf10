"""What the tests of the coherent cache share: a table with a global index, and reads that report their hits."""

import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from access_support import Json, strings, unique
from harness import HOST, Program
from regions import until

INDEX = "by-g"
# The values of `v` by `pk`, and `hit`, `miss` or `bypass`.
Read = tuple[dict[str, int], str]


@dataclass(frozen=True)
class Table:
    """A table as one client sees it. Its items have the key `pk`, the index key `g` and the number `v`."""

    client: Any
    name: str

    @classmethod
    def create(cls, client: Any, **settings: Any) -> "Table":
        index = {"IndexName": INDEX, "KeySchema": key_schema("g"), "Projection": {"ProjectionType": "ALL"}}
        name = settings.pop("TableName", None) or unique("table")
        client.create_table(
            TableName=name,
            KeySchema=key_schema("pk"),
            AttributeDefinitions=[{"AttributeName": key, "AttributeType": "S"} for key in ("pk", "g")],
            GlobalSecondaryIndexes=[index],
            BillingMode="PAY_PER_REQUEST",
            **settings,
        )
        until(lambda: client.describe_table(TableName=name)["Table"]["TableStatus"] == "ACTIVE")
        return cls(client, name)

    def at(self, client: Any) -> "Table":
        return Table(client, self.name)

    def put(self, key: str, value: int, index_key: str | None = None, **more: Json) -> None:
        self.client.put_item(TableName=self.name, Item=item(key, value, index_key) | more)

    def delete(self, key: str) -> None:
        self.client.delete_item(TableName=self.name, Key=strings(pk=key))

    def get(self, key: str, **options: Any) -> Read:
        answer = self.client.get_item(TableName=self.name, Key=strings(pk=key), **options)
        return read_of(answer, [answer["Item"]] if "Item" in answer else [])

    def batch_get(self, key: str) -> Read:
        answer = self.client.batch_get_item(RequestItems={self.name: {"Keys": [strings(pk=key)]}})
        assert not answer["UnprocessedKeys"]
        return read_of(answer, answer["Responses"][self.name])

    def query(self, key: str) -> Read:
        return self.page(self.client.query, **equals("pk", key))

    def query_index(self, index_key: str) -> Read:
        return self.page(self.client.query, IndexName=INDEX, **equals("g", index_key))

    def scan(self, _: str = "") -> Read:
        return self.page(self.client.scan)

    def scan_index(self, _: str = "") -> Read:
        return self.page(self.client.scan, IndexName=INDEX)

    def page(self, operation: Callable[..., Json], **request: Any) -> Read:
        answer = operation(TableName=self.name, **request)
        return read_of(answer, answer["Items"])

    def reads(self) -> list[Callable[[str], Read]]:
        """Each kind of cached read. All return an item whose `pk` and `g` are the argument."""
        return [self.get, self.batch_get, self.query, self.query_index, self.scan, self.scan_index]

    def await_hits(self, key: str, expected: dict[str, int]) -> None:
        """Waits until each kind of read is a hit with these items."""
        for read in self.reads():
            await_hit(read, key, expected)


def key_schema(name: str) -> list[Json]:
    return [{"AttributeName": name, "KeyType": "HASH"}]


def item(key: str, value: int, index_key: str | None = None) -> Json:
    return strings(pk=key, g=index_key or key) | {"v": {"N": str(value)}}


def equals(name: str, value: str) -> Json:
    return {"KeyConditionExpression": f"{name} = :k", "ExpressionAttributeValues": {":k": {"S": value}}}


def read_of(answer: Json, items: list[Json]) -> Read:
    outcome = answer["ResponseMetadata"]["HTTPHeaders"].get("x-stator-cache", "bypass")
    return {each["pk"]["S"]: int(each["v"]["N"]) for each in items}, outcome


def await_hit(read: Callable[[str], Read], key: str, expected: dict[str, int]) -> None:
    until(lambda: read(key) == (expected, "hit"), 30, lambda: (read.__name__, read(key), expected))


def ops_page(program: Program, path: str) -> str:
    with urllib.request.urlopen(f"http://{HOST}:{program.ops}/{path}", timeout=30) as answer:
        return str(answer.read().decode())


def metric(program: Program, name: str) -> float:
    """Returns the sum of the series whose name and labels begin with `name`."""
    lines = ops_page(program, "metrics").splitlines()
    return sum(float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(name))


def paused_tables(cache: Program, cause: str) -> float:
    return metric(cache, f'stator_dax_coherence_paused_tables{{cause="{cause}"}}')
