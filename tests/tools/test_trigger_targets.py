"""Triggers that send CloudEvents and write files. Kafka and Lambda's emulator are in `test_trigger_services.py`."""

import contextlib
import json
import os
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import boto3
import duckdb
import pytest
from botocore.config import Config
from cli_support import eventually
from conftest import ROOT
from dateutil.parser import isoparse
from harness import free_ports
from target_support import Json, Table, secret, started

pytestmark = pytest.mark.extended


@contextlib.contextmanager
def broker() -> Iterator[tuple[str, list[Json]]]:
    """Gives its URL and the events that it has accepted. It needs a token, and is unavailable for its first request."""
    events: list[Json] = []
    statuses = [503]

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            is_valid = self.headers.get_content_type() == "application/cloudevents+json"
            status = 202 if is_valid and self.headers["Authorization"] == "Bearer token" else 400
            status = statuses.pop() if statuses else status
            if status == 202:
                events.append(event)
            self.send_response(status)
            self.send_header("Content-Length", "0")
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/", events
        finally:
            server.shutdown()


def test_each_change_becomes_a_cloud_event_and_an_outage_gives_up_none(node: str, tmp_path: Path) -> None:
    table = Table(node)
    table.put("größe", 1)
    table.put("größe", 2)
    table.delete("größe")
    headers = secret(tmp_path / "headers", {"Authorization": "Bearer token"})
    with broker() as (url, events):
        target = {"CloudEvents": {"Url": url, "HeadersDir": headers}}
        with table.trigger(tmp_path / "events", target, MaximumRetryAttempts=0):
            eventually(lambda: len(events) >= 3)
    assert [event["type"] for event in events] == [f"dev.stator.item.{kind}" for kind in ("insert", "modify", "remove")]
    stream = table.client.describe_table(TableName=table.name)["Table"]["LatestStreamArn"]
    for event in events:
        assert (event["specversion"], event["source"], event["subject"]) == ("1.0", stream, table.name)
        assert event["id"] == event["data"]["eventID"]
        assert event["partitionkey"] == events[0]["partitionkey"]
        created = event["data"]["dynamodb"]["ApproximateCreationDateTime"]
        assert isoparse(event["time"]).timestamp() == created
    assert events[1]["data"]["dynamodb"]["NewImage"] == {"pk": {"S": "größe"}, "version": {"N": "2"}}


def test_the_query_of_the_manual_rebuilds_the_table_from_files(node: str, tmp_path: Path) -> None:
    table = Table(node)
    for version in range(60):
        exact = {"N": f"0.{version + 1:02}345678901234567890123456789012345678"}
        other = {f"only {version}": {"L": [{"S": 'a "line"\nbreak'}, {"NULL": True}]}}
        table.put(f"item {version % 13}", version, exact=exact, **other)
    for key in ("item 1", "item 2"):
        table.delete(key)
    table.put("item 2", 60)

    (port,) = free_ports(1)
    url = f"http://127.0.0.1:{port}"
    key = secret(tmp_path / "key", {"AWS_ACCESS_KEY_ID": "lake", "AWS_SECRET_ACCESS_KEY": "secret-of-the-lake"})
    (tmp_path / "objects").mkdir()
    server = [os.environ["STATOR_S3_SERVER"], str(tmp_path / "objects"), f"--port={port}"]
    server += ["--access-key-id=lake", "--secret-access-key=secret-of-the-lake"]
    s3 = boto3.client(
        "s3",
        endpoint_url=url,
        region_name="us-east-1",
        aws_access_key_id="lake",
        aws_secret_access_key="secret-of-the-lake",
        config=Config(s3={"addressing_style": "path"}),
    )
    target = {"Files": {"Url": "s3://bucket/lake", "Endpoint": url, "CredentialsDir": key}}
    with started(server, tmp_path / "s3.log", port=port):
        s3.create_bucket(Bucket="bucket")
        # The second trigger cuts its batches elsewhere, as a replay may.
        with (
            table.trigger(tmp_path / "first", target, BatchSize=7) as first,
            table.trigger(tmp_path / "second", target, BatchSize=10) as second,
        ):
            first.wait_for_delivery(63)
            second.wait_for_delivery(63)
        for found in s3.list_objects_v2(Bucket="bucket")["Contents"]:
            file = tmp_path / found["Key"]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(s3.get_object(Bucket="bucket", Key=found["Key"])["Body"].read())

    files = f"{tmp_path}/lake/table={table.name}"
    query = (ROOT / "docs/reference/trigger-targets.md").read_text().split("```sql")[1].split("```")[0]
    with duckdb.connect(config={"autoinstall_known_extensions": "false"}) as sql:
        rebuilt = [json.loads(item) for (item,) in sql.execute(query.replace("lake/table=orders", files)).fetchall()]
        # Without a list of columns, too.
        misplaced = "count_if(strftime(event_time, '%Y-%m-%d %H') <> date || ' ' || lpad(hour::VARCHAR, 2, '0'))"
        counts = sql.execute(f"SELECT count(DISTINCT event_id), {misplaced} FROM '{files}/*/*/*.jsonl.gz'").fetchall()
    scanned = table.client.scan(TableName=table.name, ConsistentRead=True)["Items"]
    assert len(rebuilt) == 12
    assert {item["pk"]["S"]: item for item in rebuilt} == {item["pk"]["S"]: item for item in scanned}
    assert counts == [(63, 0)]
