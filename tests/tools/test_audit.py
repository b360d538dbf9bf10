"""The audit log of a cluster, read with DuckDB after the nodes have stopped."""

import gzip
import json
import shutil
import urllib.parse
from pathlib import Path
from typing import Any

import boto3
import duckdb
import pytest
from access_support import Caller
from botocore.exceptions import ClientError
from cli_support import Stator
from conftest import ROOT, conformance
from harness import files_in
from regions import until
from test_encryption import started

pytestmark = pytest.mark.extended

MARKER = "Marker7f3a"
STRANGER = "AKIASTRANGER00000000"
ITEM = {"pk": {"S": MARKER}, MARKER: {"S": MARKER}}


def make_calls(url: str) -> None:
    client = conformance.make_client(url, retries={"total_max_attempts": 10})
    other = conformance.create_table(client)
    client.create_table(
        TableName="audited",
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    client.get_waiter("table_exists").wait(TableName="audited", WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})
    for table in ["audited", other]:
        client.put_item(TableName=table, Item=ITEM, ReturnValues="ALL_OLD")
    client.batch_write_item(RequestItems={table: [{"PutRequest": {"Item": ITEM}}] for table in [other, "audited"]})
    client.execute_statement(Statement=f"UPDATE audited SET {MARKER} = 1 WHERE pk = '{MARKER}'")
    key = {"pk": ITEM["pk"]}
    client.get_item(TableName="audited", Key=key)
    with pytest.raises(ClientError, match=MARKER):
        client.update_item(TableName="audited", Key=key, UpdateExpression=f"SET a = :{MARKER}")
    with pytest.raises(ClientError, match="ResourceNotFoundException"):
        client.delete_table(TableName="missing")
    Caller(url).call("UpdateTable", {"TableName": "padded", "Padding": MARKER * 60_000})
    stranger = boto3.client(
        "dynamodb", conformance.REGION, endpoint_url=url, aws_access_key_id=STRANGER, aws_secret_access_key=MARKER
    )
    with pytest.raises(ClientError, match="UnrecognizedClientException"):
        stranger.scan(TableName=MARKER)


@pytest.fixture(scope="module")
def log(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("audit")
    flags = [f"--audit-log={folder / 'audit'}", "--audit-data-events=writes", "--audit-tables=audited"]
    cluster = conformance.Cluster(folder, *flags)
    try:
        make_calls(cluster.url)
        cluster.hand_over(0)
        decoys = b'{"Path": "/decoy", "padding": 1e999, "name": "padded"}'
        Caller(f"http://127.0.0.1:{cluster.ports[0][2]}").send("stator-admin", "GET", "/v1/node", decoys, {})
        key = urllib.parse.quote(json.dumps({"pk": ITEM["pk"]}), safe="")
        Caller(cluster.url).send("stator-admin", "GET", f"/v1/tables/audited/versions?key={key}", b"", {})
    finally:
        cluster.stop()
    return folder / "audit"


def events(log: Path, **members: str) -> list[dict[str, Any]]:
    query = "SELECT json FROM read_ndjson_objects(?) ORDER BY json->>'eventTime'"
    found = [json.loads(text) for (text,) in duckdb.execute(query, [f"{log}/**/*.jsonl.gz"]).fetchall()]
    return [event for event in found if members.items() <= event.items()]


def test_management_events_name_caller_request_and_result(log: Path) -> None:
    created = events(log, eventName="CreateTable", eventSource="dynamodb.amazonaws.com")[-1]
    assert created["userIdentity"]["accessKeyId"] == conformance.ACCESS_KEY
    assert created["sourceIPAddress"] == "127.0.0.1"
    assert created["requestParameters"]["tableName"] == "audited"
    assert created["responseElements"]["tableDescription"]["tableStatus"] in {"CREATING", "ACTIVE"}
    assert "errorCode" not in created
    assert events(log, eventName="DescribeTable")[-1]["readOnly"]
    assert events(log, eventName="DeleteTable", errorCode="ResourceNotFoundException")
    assert events(log, eventSource="stator-admin")


def test_data_events_are_the_selected_writes_and_the_refusals(log: Path) -> None:
    names = {event["eventName"] for event in events(log, eventCategory="Data")}
    assert names == {"PutItem", "BatchWriteItem", "ExecuteStatement", "UpdateItem", "Scan"}
    assert {event["requestParameters"]["tableName"] for event in events(log, eventName="PutItem")} == {"audited"}
    assert len(events(log, eventName="BatchWriteItem")[-1]["resources"]) == 2


def test_a_read_of_old_values_names_its_caller_and_table(log: Path) -> None:
    [read] = events(log, eventName="ReadHistory")
    assert read["userIdentity"]["accessKeyId"] == conformance.ACCESS_KEY
    assert read["requestParameters"]["path"] == "/v1/tables/audited/versions"


def test_padding_hides_no_parameter(log: Path) -> None:
    parameters = [event.get("requestParameters") for event in events(log)]
    assert {"tableName": "padded"} in parameters
    assert {"method": "GET", "path": "/v1/node", "name": "padded"} in parameters


def test_no_event_quotes_an_item(log: Path) -> None:
    assert MARKER.lower() not in json.dumps(events(log)).lower()


def test_the_query_of_the_manual_finds_a_refusal(log: Path) -> None:
    query = (ROOT / "docs/how-to/audit.md").read_text().split("```sql")[1].split("```")[0]
    rows = duckdb.execute(query.replace("'audit/", f"'{log}/")).fetchall()
    assert ("Scan", STRANGER, "UnrecognizedClientException") in rows


def test_the_backup_store_takes_the_log(tmp_path: Path) -> None:
    with started(tmp_path, has_key=False, audit_log="store") as region:
        region.create_table("orders")
        store = region.folder / "backups"
        until(lambda: [file for audit in store.glob("*/audit") for file in files_in(audit, "*.jsonl.gz")])
        until(lambda: events(store / "*/audit", eventName="CreateTable"))


def test_verify_finds_a_changed_and_a_removed_file(log: Path, tmp_path: Path) -> None:
    chains = Stator().json("audit", "verify", log)["chains"]
    assert chains and all(chain["isEnded"] for chain in chains)
    shutil.copytree(log, tmp_path / "audit")
    removed, changed = (tmp_path / "audit" / chain["first"] for chain in chains[:2])
    removed.with_suffix("").write_bytes(gzip.decompress(removed.read_bytes()))
    removed.unlink()
    assert f"{removed.stem} was unpacked" in Stator()("audit", "verify", tmp_path / "audit", code=3).out
    assert f"{removed.name} is missing" in Stator()("audit", "verify", tmp_path / "audit", code=3).out
    changed.write_bytes(gzip.compress(gzip.decompress(changed.read_bytes()).replace(b"root", b"rook")))
    report = Stator()("audit", "verify", "--allow-unchained", tmp_path / "audit", code=3).out
    assert f"{changed.name} was changed" in report
    (tmp_path / "empty").mkdir()
    assert "no audit files" in Stator()("audit", "verify", tmp_path / "empty", code=1).err
