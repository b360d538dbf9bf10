"""A stream in the shape that Amazon documents. It has no I/O: `amazon.py` serves it, and feeds it a node's records."""

import dataclasses
import itertools
import json
import time
import uuid
import zlib
from collections.abc import Sequence
from typing import Any

Json = dict[str, Any]
HOUR = 3600
READERS_MAX = 2
# An iterator counts as a reader of its shard for this long after its last call.
READER_SECONDS = 0.5
DESCRIPTIONS_PER_SECOND = 10


class RefusalError(Exception):
    """An error answer of DynamoDB."""

    def __init__(self, code: str, message: str) -> None:
        self.code, self.message = code, message


@dataclasses.dataclass
class Shape:
    """How a stream is cut into shards and pages."""

    partitions: int = 2
    # For each partition, how many seconds ago its earlier shards began, and last its open one.
    history: Sequence[float] = ()
    # The empty pages that follow the one record of each shard of the history.
    history_empty_pages: int = 40
    # A shard closes after so many records.
    shard_records: int = 1_000_000
    # The empty pages before every seventh record, and at the end of a shard.
    empty_pages: int = 0
    # DescribeStream lists a child only so long after its parent has closed.
    listing_delay_seconds: float = 0
    shards_per_description: int = 100


A_DAY = [hours * HOUR for hours in (24, 20, 16, 12, 8, 4, 0.45)]
BUSY = Shape(history=A_DAY, shard_records=60, empty_pages=3, listing_delay_seconds=0.5, shards_per_description=10)


@dataclasses.dataclass
class Shard:
    id: str
    parent: str | None
    first_number: str
    listed_at: float
    # A record, or `None` for an empty page.
    slots: list[Json | None] = dataclasses.field(default_factory=list)
    last_number: str | None = None
    # The end of the shard has been served.
    is_read: bool = False
    calls: int = 0
    readers: dict[str, float] = dataclasses.field(default_factory=dict)

    def described(self) -> Json:
        numbers = {"StartingSequenceNumber": self.first_number, "EndingSequenceNumber": self.last_number}
        return present({"ShardId": self.id, "ParentShardId": self.parent, "SequenceNumberRange": present(numbers)})


def present(members: Json) -> Json:
    return {name: value for name, value in members.items() if value is not None}


class Stream:
    def __init__(self, described: Json, shape: Shape) -> None:
        self.described, self.shape = described, shape
        self.numbers = (f"{number:021}" for number in itertools.count(1))
        self.shards: dict[str, Shard] = {}
        self.descriptions: list[float] = []
        # The readers of each shard besides the product, such as Lambda functions.
        self.other_readers = 1
        # Closed shards answer with empty pages, and do not end.
        self.holds_closed_shards = False
        self.created = min(described["CreationRequestDateTime"], time.time() - max(shape.history, default=0))
        self.open = [self.lineage() for _ in range(shape.partitions)]

    def lineage(self) -> Shard:
        first, *later = [time.time() - age for age in self.shape.history] or [self.created]
        shard = self.add(None, first)
        for began in later:
            change = {"ApproximateCreationDateTime": int(began) - 1, "Keys": {"id": {"S": "history"}}}
            change["SequenceNumber"] = next(self.numbers)
            shard.slots += [{"eventID": uuid.uuid4().hex, "eventName": "REMOVE", "dynamodb": change}]
            shard.slots += [None] * self.shape.history_empty_pages
            shard.last_number = next(self.numbers)
            shard = self.add(shard.id, began)
        return shard

    def add(self, parent: str | None, began: float, listed_at: float = 0) -> Shard:
        shard = Shard(f"shardId-{int(began * 1000):020}-{uuid.uuid4().hex[:8]}", parent, next(self.numbers), listed_at)
        self.shards[shard.id] = shard
        return shard

    def closed(self) -> list[Shard]:
        return [shard for shard in self.shards.values() if shard.last_number]

    def append(self, record: Json) -> None:
        partition = zlib.crc32(json.dumps(record["dynamodb"]["Keys"], sort_keys=True).encode()) % len(self.open)
        shard = self.open[partition]
        records = sum(slot is not None for slot in shard.slots) + 1
        record["dynamodb"]["SequenceNumber"] = next(self.numbers)
        shard.slots += [None] * (0 if records % 7 else self.shape.empty_pages)
        shard.slots.append(record)
        if records >= self.shape.shard_records:
            self.roll_over(partition)

    def roll_over(self, partition: int) -> Shard:
        """Closes the open shard of a partition, and returns it."""
        shard, now = self.open[partition], time.time()
        shard.slots += [None] * self.shape.empty_pages
        shard.last_number = next(self.numbers)
        self.open[partition] = self.add(shard.id, now, now + self.shape.listing_delay_seconds)
        return shard

    def remove(self, shard: Shard) -> None:
        del self.shards[shard.id]

    def find(self, shard_id: str) -> Shard:
        if shard_id not in self.shards:
            raise RefusalError("ResourceNotFoundException", "Requested resource not found: Shard does not exist")
        return self.shards[shard_id]

    def describe_stream(self, request: Json) -> Json:
        now = time.time()
        self.descriptions = [at for at in self.descriptions if at > now - 1]
        if len(self.descriptions) >= DESCRIPTIONS_PER_SECOND:
            raise RefusalError("LimitExceededException", "Rate exceeded")
        self.descriptions.append(now)
        after, parent = request.get("ExclusiveStartShardId", ""), request.get("ShardFilter", {}).get("ShardId")
        shards = [shard for _, shard in sorted(self.shards.items()) if shard.id > after and shard.listed_at <= now]
        shards = [shard for shard in shards if parent in (None, shard.parent)]
        page = shards[: min(request.get("Limit", 100), self.shape.shards_per_description)]
        own = {"Shards": [shard.described() for shard in page], "CreationRequestDateTime": self.created}
        last = {"LastEvaluatedShardId": page[-1].id if len(page) < len(shards) else None}
        return {"StreamDescription": present(self.described | own | last)}

    def get_shard_iterator(self, request: Json) -> Json:
        shard, kind = self.find(request["ShardId"]), request["ShardIteratorType"]
        position = len(shard.slots) if kind == "LATEST" else 0
        if number := request.get("SequenceNumber"):
            last_skipped = int(number) - (kind == "AT_SEQUENCE_NUMBER")
            for index, slot in enumerate(shard.slots):
                if slot and int(slot["dynamodb"]["SequenceNumber"]) <= last_skipped:
                    position = index + 1
        return {"ShardIterator": f"{request['StreamArn']}|{shard.id}|{uuid.uuid4().hex}|{position}"}

    def has_backlog(self, iterator: str) -> bool:
        """Whether the iterator's next page lies before the tip of its shard."""
        _, shard_id, _, position = iterator.split("|")
        return int(position) < len(self.find(shard_id).slots)

    def get_records(self, request: Json) -> Json:
        arn, shard_id, reader, position = request["ShardIterator"].split("|")
        shard, now = self.find(shard_id), time.time()
        shard.readers = {other: at for other, at in shard.readers.items() if at > now - READER_SECONDS}
        if len(shard.readers.keys() | {reader}) + self.other_readers > READERS_MAX:
            raise RefusalError("LimitExceededException", "Rate exceeded")
        shard.readers[reader] = now
        shard.calls += 1
        slots = shard.slots[int(position) :][: request.get("Limit", 1000)]
        records = list(itertools.takewhile(bool, slots))
        following = int(position) + (len(records) or len(slots[:1]))
        if following == len(shard.slots) and shard.last_number and not self.holds_closed_shards:
            shard.is_read = True
            return {"Records": records}
        return {"Records": records, "NextShardIterator": f"{arn}|{shard_id}|{reader}|{following}"}
