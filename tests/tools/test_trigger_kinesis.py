"""Triggers that deliver to Kinesis and Firehose on moto's server. boto3 reads the streams."""

import base64
import json
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import boto3
import pytest
from cli_support import eventually
from migrate_support import moto_server
from target_support import Json, Table, secret

pytestmark = pytest.mark.extended

REGION = "us-east-1"
KEY = {"AWS_ACCESS_KEY_ID": "kinesis", "AWS_SECRET_ACCESS_KEY": "secret"}
ITEMS = 7


@pytest.fixture(scope="module")
def moto(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with moto_server(tmp_path_factory.mktemp("moto") / "log") as url:
        yield url


def client_of(service: str, moto: str) -> Any:
    return boto3.client(service, REGION, endpoint_url=moto, **{name.lower(): text for name, text in KEY.items()})


def read_shards(kinesis: Any, stream: str) -> list[list[Json]]:
    """Returns the changes in each shard, in their order."""
    shards = []
    for shard in kinesis.list_shards(StreamName=stream)["Shards"]:
        start = {"StreamName": stream, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        records = kinesis.get_records(ShardIterator=kinesis.get_shard_iterator(**start)["ShardIterator"])["Records"]
        shards.append([json.loads(record["Data"]) for record in records])
    return shards


def version_of(change: Json) -> int:
    return int(change["dynamodb"]["NewImage"]["version"]["N"])


def test_kinesis_gets_each_item_s_changes_in_order_across_an_outage_and_a_kill(
    node: str, moto: str, tmp_path: Path
) -> None:
    table, kinesis = Table(node), client_of("kinesis", moto)
    config = {"Stream": table.name, "Region": REGION, "Endpoint": moto, "CredentialsDir": secret(tmp_path / "key", KEY)}
    target = {"Kinesis": config | {"ApproximateCreationDateTimePrecision": "MICROSECOND"}}

    def write(versions: range) -> None:
        for version in versions:
            table.put(f"größe {version % ITEMS}", version, bytes={"B": b"\xff"})

    def versions() -> set[int]:
        return {version_of(change) for shard in read_shards(kinesis, table.name) for change in shard}

    write(range(30))
    (tmp_path / "first").mkdir()
    with table.trigger(tmp_path / "first/stream", target, MaximumRetryAttempts=0, BatchSize=10) as worker:
        worker.wait_for_error("kinesis answers ResourceNotFoundException")
        kinesis.create_stream(StreamName=table.name, ShardCount=3)
        eventually(versions)
        worker.process.kill()
    write(range(30, 60))
    with table.trigger(tmp_path / "stream", target, MaximumRetryAttempts=0):
        eventually(lambda: versions() == set(range(60)))

    seen: dict[str, list[Json]] = {}
    for shard in read_shards(kinesis, table.name):
        changes = list({change["eventID"]: change for change in shard}.values())
        keys = {change["dynamodb"]["Keys"]["pk"]["S"] for change in changes}
        assert not keys & set(seen), "an item is in two shards"
        seen |= {key: [it for it in changes if it["dynamodb"]["Keys"]["pk"]["S"] == key] for key in keys}
    for item in range(ITEMS):
        changes = seen[f"größe {item}"]
        assert [version_of(change) for change in changes] == list(range(item, 60, ITEMS))
        times = [change["dynamodb"]["ApproximateCreationDateTime"] for change in changes]
        assert times == sorted(set(times))
    last = changes[-1]
    assert (last["tableName"], last["eventName"], last["userIdentity"]) == (table.name, "MODIFY", None)
    assert base64.b64decode(base64.b64decode(last["dynamodb"]["OldImage"]["bytes"]["B"])) == b"\xff"


def test_a_record_that_kinesis_refuses_is_given_up_alone(node: str, moto: str, tmp_path: Path) -> None:
    table, kinesis = Table(node), client_of("kinesis", moto)
    kinesis.create_stream(StreamName=table.name, ShardCount=1)
    arn = kinesis.describe_stream_summary(StreamName=table.name)["StreamDescriptionSummary"]["StreamARN"]
    # Both images of the second change, each encoded twice, have 1.4 MB.
    for version in (1, 2):
        table.put("large", version, bytes={"B": random.Random(version).randbytes(390_000)})
    table.put("small", 3)
    target = {"Kinesis": {"Stream": arn, "Endpoint": moto, "CredentialsDir": secret(tmp_path / "key", KEY)}}
    with table.trigger(tmp_path / "stream", target, MaximumRetryAttempts=0, BisectBatchOnFunctionError=True) as worker:
        eventually(lambda: worker.count("delivered") + worker.count("discarded") == 3)
        assert worker.count("discarded") == 1
    assert {version_of(change) for change in read_shards(kinesis, table.name)[0]} == {1, 3}


def test_firehose_writes_the_same_records_to_its_bucket(node: str, moto: str, tmp_path: Path) -> None:
    table, s3 = Table(node), client_of("s3", moto)
    s3.create_bucket(Bucket="changes")
    destination = {"BucketARN": "arn:aws:s3:::changes", "RoleARN": "arn:aws:iam::123456789012:role/firehose"}
    created = client_of("firehose", moto).create_delivery_stream(
        DeliveryStreamName="changes", ExtendedS3DestinationConfiguration=destination
    )
    table.put("a", 1)
    table.delete("a")
    config = {"Stream": created["DeliveryStreamARN"], "Endpoint": moto, "CredentialsDir": secret(tmp_path / "key", KEY)}
    with table.trigger(tmp_path / "firehose", {"Firehose": config}) as worker:
        worker.wait_for_delivery(2)
    files = s3.list_objects_v2(Bucket="changes")["Contents"]
    text = "".join(s3.get_object(Bucket="changes", Key=file["Key"])["Body"].read().decode() for file in files)
    changes = json.loads(f"[{text.replace('}{', '},{')}]")
    assert sorted(change["eventName"] for change in changes) == ["INSERT", "REMOVE"]
    assert {change["recordFormat"] for change in changes} == {"application/json"}
