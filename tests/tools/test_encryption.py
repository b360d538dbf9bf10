"""Encryption at rest: what the files of nodes show, and how tables follow their keys."""

import contextlib
import gzip
import http.server
import json
import os
import pathlib
import subprocess
import threading
import time
import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError
from conftest import ROOT, conformance
from harness import DaxProxy, files_in, free_ports
from regions import Region, paired, until

pytestmark = pytest.mark.extended

MARKER = "Qz7marker9Xv"
CLOSED = "INACCESSIBLE_ENCRYPTION_CREDENTIALS"
ARN = "arn:aws:kms:us-east-1:000000000000:key/"
Json = dict[str, Any]


@contextlib.contextmanager
def started(
    folder: pathlib.Path, nodes: int = 1, name: str = "us-east-1", has_key: bool = True, **flags: str
) -> Iterator[Region]:
    with pytest.MonkeyPatch.context() as environment:
        if has_key:
            (folder / f"{name}.key").write_text(os.urandom(32).hex())
            flags["master_key_file"] = str(folder / f"{name}.key")
        for flag, value in flags.items():
            environment.setenv(f"STATOR_{flag.upper()}", value)
        key = (conformance.ACCESS_KEY, conformance.SECRET_KEY)
        with paired(folder, iter(free_ports(5 * nodes)), nodes, names=(name,), key=key) as [region]:
            yield region


def marked(folder: pathlib.Path) -> set[str]:
    def has_marker(file: pathlib.Path) -> bool:
        try:
            contents = file.read_bytes()
            return MARKER.encode() in (gzip.decompress(contents) if contents.startswith(b"\x1f\x8b\x08") else contents)
        except FileNotFoundError:  # A running node has renamed or deleted it.
            return False
        except EOFError:
            assert "#" in file.name, "only an unfinished upload may be truncated"
            return False

    return {str(file.relative_to(folder)) for file in files_in(folder) if has_marker(file)}


def status(region: Region) -> Json:
    return region.admin("/v1/cluster")["encryption"]


def described(db: BaseClient, table: str) -> Json:
    return db.describe_table(TableName=table)["Table"]


def key(number: int) -> Json:
    return {"pk": {"S": str(number)}, "sk": {"S": "s"}}


def item(number: int) -> Json:
    return key(number) | {"x": {"S": "x"}, MARKER: {"S": MARKER}}


def schema(*names: str) -> list[Json]:
    return [{"AttributeName": name, "KeyType": kind} for name, kind in zip(names, ["HASH", "RANGE"], strict=False)]


def index(name: str, *keys: str) -> Json:
    return {"IndexName": name, "KeySchema": schema(*keys), "Projection": {"ProjectionType": "ALL"}}


def records(region: Region, table: str) -> Iterator[Json]:
    streams, arn = region.client("dynamodbstreams"), described(region.db, table)["LatestStreamArn"]
    for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
        first = streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
        yield from streams.get_records(ShardIterator=first["ShardIterator"])["Records"]


def use_every_path(db: BaseClient, region: Region) -> None:
    table = {"TableName": "orders"}
    attributes = [{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "x")]
    db.create_table(
        **table,
        KeySchema=schema("pk", "sk"),
        AttributeDefinitions=attributes,
        BillingMode="PAY_PER_REQUEST",
        LocalSecondaryIndexes=[
            index("whole", "pk", "x"),
            index("local", "pk", "x") | {"Projection": {"ProjectionType": "KEYS_ONLY"}},
        ],
        GlobalSecondaryIndexes=[index("global", "x")],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
    )
    db.update_continuous_backups(**table, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    db.update_time_to_live(**table, TimeToLiveSpecification={"Enabled": True, "AttributeName": "expires"})
    db.put_item(**table, Item=item(99) | {"expires": {"N": str(int(time.time()) - 5)}})
    db.transact_write_items(TransactItems=[{"Put": table | {"Item": item(number)}} for number in range(12)])
    until(lambda: db.scan(**table, ConsistentRead=True)["Count"] == 12 and len(list(records(region, "orders"))) == 14)
    assert db.delete_item(**table, Key=key(0), ReturnValues="ALL_OLD")["Attributes"] == item(0)
    failing = {
        "ConditionExpression": f"attribute_not_exists({MARKER})",
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
    }
    with pytest.raises(ClientError) as failure:
        db.transact_write_items(TransactItems=[{"Delete": table | failing | {"Key": key(at)}} for at in range(6)])
    assert failure.value.response["CancellationReasons"][1]["Item"] == item(1)
    with pytest.raises(ClientError, match=MARKER):
        db.update_item(**table, Key=key(1), UpdateExpression=f"SET {MARKER} {MARKER}")

    assert db.get_item(**table, Key=key(1))["Item"] == item(1)
    assert db.batch_get_item(RequestItems={"orders": {"Keys": [key(2)]}})["Responses"]["orders"] == [item(2)]
    assert db.transact_get_items(TransactItems=[{"Get": table | {"Key": key(7)}}])["Responses"] == [{"Item": item(7)}]
    for record in records(region, "orders"):
        assert MARKER in record["dynamodb"]["OldImage" if record["eventName"] == "REMOVE" else "NewImage"]

    db.update_table(
        **table, AttributeDefinitions=attributes, GlobalSecondaryIndexUpdates=[{"Create": index("later", "x")}]
    )
    until(lambda: all(one["IndexStatus"] == "ACTIVE" for one in described(db, "orders")["GlobalSecondaryIndexes"]))
    backup = {"BackupArn": db.create_backup(**table, BackupName="marked")["BackupDetails"]["BackupArn"]}
    until(lambda: db.describe_backup(**backup)["BackupDescription"]["BackupDetails"]["BackupStatus"] == "AVAILABLE")
    db.restore_table_from_backup(
        **backup, TargetTableName="restored", GlobalSecondaryIndexOverride=[], LocalSecondaryIndexOverride=[]
    )
    until(lambda: described(db, "restored")["TableStatus"] == "ACTIVE")
    sources: list[Json] = [table | {"IndexName": name} for name in ("whole", "local", "global", "later")]
    for source in [*sources, {"TableName": "restored", "ConsistentRead": True}]:
        found = db.scan(**source, Select="ALL_ATTRIBUTES")["Items"]
        assert sorted(found, key=lambda one: int(one["pk"]["S"])) == [item(number) for number in range(1, 12)]


@pytest.mark.parametrize("has_key", [True, False])
def test_a_marker_is_in_no_file_unless_encryption_is_off(tmp_path: pathlib.Path, has_key: bool) -> None:
    with started(
        tmp_path, 3 if has_key else 1, has_key=has_key, ttl_scan_seconds="1", log_filter="debug,openraft=error,h2=info"
    ) as region:
        key = {"AWS_ACCESS_KEY_ID": region.key[0], "AWS_SECRET_ACCESS_KEY": region.key[1]}
        with DaxProxy("dev", tmp_path / "cache", region.url("api"), env=os.environ | key) as cache:
            use_every_path(conformance.make_client(cache.url, retries={"max_attempts": 5}), region)
        assert status(region)["state"] == ("On" if has_key else "Off")
        assert "problem" not in status(region) and not status(region)["mayHoldPlainRemnants"]
        if not has_key:
            with pytest.raises(ClientError, match="ValidationException.*--master-key-file"):
                region.db.update_table(TableName="orders", SSESpecification={"Enabled": True})
            assert "SSEDescription" not in described(region.db, "orders")
        # Before a node removes the rows of a table, it writes all rows to the files of its engine.
        region.db.delete_table(TableName="restored")
        trees = list(tmp_path.glob("*/node-*/engine/trees"))
        assert len(trees) == (3 if has_key else 1)
        until(lambda: all(files_in(tree / "items/tables") and not (tree / "cut-0").exists() for tree in trees))
    files = marked(tmp_path)
    if has_key:
        assert not files
    else:
        assert all(any(place in file for file in files) for place in ("/log/", "/engine/", "/backups/")), files


def test_each_region_has_its_own_keys(tmp_path: pathlib.Path) -> None:
    with started(tmp_path) as east, started(tmp_path, name="eu-west-1") as west:
        east.admin("/v1/peers", west.identity())
        west.admin("/v1/peers", east.identity())
        east.create_table("orders", SSESpecification={"Enabled": True})
        east.put("orders", "copied", MARKER)
        east.replicate("orders", west)
        for name in ("copied", "logged", "logged"):
            west.put("orders", name, MARKER)
        until(lambda: east.items("orders") == west.items("orders") == {"copied": MARKER, "logged": MARKER})
        assert status(east)["masterKeyIds"] != status(west)["masterKeyIds"]
        assert ":eu-west-1:" in described(west.db, "orders")["SSEDescription"]["KMSMasterKeyArn"]
    assert not marked(tmp_path)


def test_an_unencrypted_region_refuses_the_replica_of_a_table_with_a_key(tmp_path: pathlib.Path) -> None:
    with started(tmp_path, name="eu-west-1", has_key=False) as west, started(tmp_path) as east:
        east.admin("/v1/peers", west.identity())
        west.admin("/v1/peers", east.identity())
        east.create_table("orders", SSESpecification={"Enabled": True})
        east.db.update_table(TableName="orders", ReplicaUpdates=[{"Create": {"RegionName": west.name}}])
        until(lambda: "needs a master key" in str(east.link("orders")), explain=lambda: east.link("orders"))
        assert not west.db.list_tables()["TableNames"]


def test_a_replaced_master_key_is_a_problem_and_no_rotation(tmp_path: pathlib.Path) -> None:
    with started(tmp_path) as region:
        region.create_table("orders")
        before = status(region)
        (tmp_path / "us-east-1.key").write_text(os.urandom(32).hex())
        until(lambda: "put that key back" in status(region).get("problem", ""))
        assert status(region)["message"] == before["message"]


@pytest.mark.parametrize("release", ["008d308", "level-2"])
def test_the_volume_of_a_past_release_is_encrypted_once_its_level_is_raised(
    tmp_path: pathlib.Path, release: str
) -> None:
    def contents() -> Iterator[object]:
        for name in region.db.list_tables()["TableNames"]:
            table = described(region.db, name)
            yield region.db.scan(TableName=name)["Items"]
            for one in table.get("GlobalSecondaryIndexes", []) + table.get("LocalSecondaryIndexes", []):
                yield region.db.scan(TableName=name, IndexName=one["IndexName"])["Items"]

    with started(tmp_path) as region:
        region.kill(0)
        subprocess.run(
            ["tar", "-xzf", ROOT / f"storage-node/tests/fixtures/volume-{release}.tar.gz"], cwd=tmp_path, check=True
        )
        (region.folder / "node-0").rename(tmp_path / "unused")
        (tmp_path / f"volume-{release}").rename(region.folder / "node-0")
        region.start(0)
        until(region.is_ready)
        before = list(contents())
        assert any(before) and status(region)["state"] == "Waiting"
        region.admin("/v1/format-level/3", {})
        until(lambda: status(region)["state"] == "On")
        restart(region, 0)
        assert list(contents()) == before and status(region)["mayHoldPlainRemnants"]


class Transit(http.server.ThreadingHTTPServer):
    """Stands in for Vault with one key, `mine`. Calls about it get the HTTP status `status`."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), TransitCall)
        self.status = 200
        self.delay_seconds = 0
        self.version = 1
        self.oldest_version = 1
        self.decrypted = ""
        self.decryptions = 0
        self.plaintexts: dict[str, str] = {}


class TransitCall(http.server.BaseHTTPRequestHandler):
    server: Transit

    def do_POST(self) -> None:
        asked = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        ciphertext = asked.get("ciphertext", f"vault:v{self.server.version}:{uuid.uuid4().hex}")
        plaintext = self.server.plaintexts.setdefault(ciphertext, asked.get("plaintext", ""))
        data = {"ciphertext": ciphertext, "plaintext": plaintext, "supports_decryption": True}
        data["latest_version"] = self.server.version
        self.server.decrypted = asked.get("ciphertext", self.server.decrypted)
        code = 200 if "/auth/" in self.path else self.server.status if self.path.endswith("/mine") else 404
        body = json.dumps({"data": data} if code == 200 else {"errors": ["permission denied"] * (code == 403)}).encode()
        self.server.decryptions += "ciphertext" in asked
        if code == 200 and int(ciphertext.split(":")[1][1:]) < self.server.oldest_version:
            retired = "ciphertext or signature version is disallowed by policy (too old)"
            code, body = 400, json.dumps({"errors": [retired]}).encode()
        time.sleep(self.server.delay_seconds)
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST


@contextlib.contextmanager
def with_vault(folder: pathlib.Path, nodes: int, **flags: str) -> Iterator[tuple[Region, Transit]]:
    (folder / "token").write_text("token")
    with Transit() as vault, contextlib.ExitStack() as stack:
        threading.Thread(target=vault.serve_forever, daemon=True).start()
        stack.callback(vault.shutdown)
        flags |= {"vault_address": f"http://127.0.0.1:{vault.server_port}", "vault_token_file": str(folder / "token")}
        yield stack.enter_context(started(folder, nodes, "us-east-1", True, key_check_seconds="1", **flags)), vault


def under(name: str) -> Json:
    return {"SSESpecification": {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": name}}


def restart(region: Region, *nodes: int) -> None:
    for node in nodes:
        region.kill(node)
    for node in nodes:
        region.start(node)
    until(region.is_ready)


def test_a_revoked_key_closes_its_tables_and_an_outage_does_not(tmp_path: pathlib.Path) -> None:
    with with_vault(tmp_path, 3) as (region, vault):
        db, one = region.db, {"TableName": "orders", "Key": {"pk": {"S": "absent"}}}
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        region.create_table("orders", StreamSpecification=stream, **under("alias/mine"))
        region.create_table("doomed", **under("mine"))
        region.create_table("other")
        assert described(db, "orders")["SSEDescription"]["KMSMasterKeyArn"] == ARN + "mine"
        region.put("orders", "a", "1")

        vault.status = 503
        until(lambda: "orders" in status(region).get("problem", ""))
        restart(region, 0)
        region.put("orders", "b", "2")
        assert "Item" in db.get_item(TableName="orders", Key={"pk": {"S": "a"}})

        vault.status = 403
        until(lambda: status(region)["inaccessibleTables"] == ["doomed", "orders"])
        for node in range(3):
            assert described(region.client(node=node), "orders")["TableStatus"] == CLOSED
        for request in (
            lambda: db.get_item(**one),
            lambda: db.transact_get_items(TransactItems=[{"Get": one}]),
            lambda: db.transact_write_items(TransactItems=[{"Delete": one}, {"Delete": one | {"TableName": "other"}}]),
            lambda: db.update_table(TableName="orders", SSESpecification={"Enabled": False}),
            lambda: region.put("orders", "c", "3"),
            lambda: region.items("orders"),
            lambda: list(records(region, "orders")),
        ):
            with pytest.raises(ClientError, match="ValidationException.*KMS"):
                request()

        restart(region, 0, 1, 2)
        region.put("other", "absent", "1")
        db.delete_table(TableName="doomed")
        until(lambda: "doomed" not in db.list_tables()["TableNames"])
        vault.status = 200
        until(lambda: all(described(region.client(node=at), "orders")["TableStatus"] == "ACTIVE" for at in range(3)))
        assert region.items("orders") == {"a": "1", "b": "2"}


def test_a_table_moves_between_the_kinds_of_key_and_closes_after_the_grace_period(tmp_path: pathlib.Path) -> None:
    with with_vault(tmp_path, 1, key_grace_seconds="2") as (region, vault):
        db = region.db
        with pytest.raises(ClientError, match="ValidationException.*NotFoundException"):
            region.create_table("orders", **under("unknown"))
        region.create_table("orders", SSESpecification={"Enabled": True})
        region.put("orders", "a", "1")
        region.create_table("managed", **under(described(db, "orders")["SSEDescription"]["KMSMasterKeyArn"]))
        db.update_table(TableName="orders", **under("mine"))
        vault.version = 2
        until(lambda: vault.decrypted.startswith("vault:v2:"))
        # The first decryption only verifies the new wrapping. The next one shows what the catalog has.
        rewrapped, vault.decrypted = vault.decrypted, ""
        until(lambda: vault.decrypted == rewrapped)
        with pytest.raises(ClientError, match="NotFoundException"):
            db.update_table(TableName="orders", **under("unknown"))
        vault.status = 503
        until(lambda: described(db, "orders")["TableStatus"] == CLOSED)
        restart(region, 0)
        vault.status = 200
        until(lambda: described(db, "orders")["TableStatus"] == "ACTIVE")
        db.update_table(TableName="orders", SSESpecification={"Enabled": False})
        vault.status = 403
        restart(region, 0)
        assert region.items("orders") == {"a": "1"} and "SSEDescription" not in described(db, "orders")
