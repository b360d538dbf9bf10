"""Stator's extension of GetRecords: the call waits for a record (docs/internals/adr/0045-stream-consumers.md)."""

import json
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from conftest import ACCESS_KEY, REGION, SECRET_KEY, client_of, create_table


def get_records(endpoint: str, iterator: str, **members: object) -> Any:
    body = json.dumps({"ShardIterator": iterator, **members}).encode()
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "DynamoDBStreams_20120810.GetRecords"}
    signed = AWSRequest("POST", f"{endpoint}/", headers=headers, data=body)
    SigV4Auth(Credentials(ACCESS_KEY, SECRET_KEY), "dynamodb", REGION).add_auth(signed)
    with urllib.request.urlopen(urllib.request.Request(signed.url, body, dict(signed.headers)), timeout=30) as answer:
        return json.load(answer)


@pytest.fixture
def stream(client: Any, endpoint: str) -> tuple[str, list[str]]:
    """A new table, and an iterator for each of its shards."""
    table = create_table(client, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    arn = client.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    streams = client_of(endpoint, REGION, "dynamodbstreams")
    return table, [
        streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="LATEST")["ShardIterator"]
        for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
    ]


def test_a_call_waits_for_a_record_and_ends_without_one(
    client: Any, endpoint: str, stream: tuple[str, list[str]]
) -> None:
    table, iterators = stream

    def wait(iterator: str) -> list[Any]:
        began = time.monotonic()
        page = get_records(endpoint, iterator, StatorWaitMillis=3_600_000)
        assert page["StatorRetentionSeconds"] == 86_400
        assert page["Records"] or time.monotonic() - began >= 2
        return [page["NextShardIterator"], page["Records"]]

    with ThreadPoolExecutor(len(iterators)) as pool:
        calls = [pool.submit(wait, iterator) for iterator in iterators]
        time.sleep(0.2)
        client.put_item(TableName=table, Item={"pk": {"S": "a"}})
        pages = [call.result() for call in calls]
    # On a busy machine the write can take longer than the wait.
    records = [record for following, got in pages for record in got + get_records(endpoint, following)["Records"]]
    assert [record["dynamodb"]["Keys"] for record in records] == [{"pk": {"S": "a"}}]


def test_the_answer_is_dynamodbs_without_the_member(endpoint: str, stream: tuple[str, list[str]]) -> None:
    _, [iterator, *_] = stream
    assert set(get_records(endpoint, iterator)) == {"Records", "NextShardIterator"}
    with pytest.raises(urllib.error.HTTPError) as refusal:
        get_records(endpoint, iterator, StatorWaitMillis=-1)
    assert b"StatorWaitMillis must be a whole number" in refusal.value.read()
