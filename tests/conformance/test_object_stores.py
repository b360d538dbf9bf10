"""Backups of one node in a directory and in S3, after a restart, and in another cluster."""

import contextlib
import json
import os
import shutil
import time
import urllib.error
import urllib.request

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from conftest import ACCESS_KEY, REGION, SECRET_KEY, make_client
from harness import START_SECONDS, DevNode, files_in
from jobs import (
    Tables,
    active,
    available,
    begin_import,
    every_type,
    export_ended,
    exported_items,
    import_ended,
    items_of,
    recovery,
    restorable,
    switch_recovery,
    until,
)
from object_stores import opened

SETTINGS = ["STATOR_BACKUP_STORE", "STATOR_BACKUP_OPTIONS", "STATOR_BACKUP_SECRET", "STATOR_BACKUP_COPY_STORE"]


@contextlib.contextmanager
def running(folder, variables):
    """A client of a node that keeps its data in this folder, and backups where the variables say."""
    environment = {name: value for name, value in os.environ.items() if name not in SETTINGS} | variables
    # A node that has just started has not reached its store yet, and says so with an error that clients repeat.
    with DevNode(folder, env=environment) as node:
        yield make_client(node.url, retries={"total_max_attempts": 10, "mode": "standard"})


@pytest.fixture(autouse=True)
def own_nodes(request):
    if request.config.getoption("--endpoint") or request.config.getoption("--cluster"):
        pytest.skip("starts nodes of its own")


@pytest.fixture(scope="module")
def on_s3(request, tmp_path_factory):
    """An S3 server, and a client of a node that uses it."""
    folder = tmp_path_factory.mktemp("s3")
    kind = request.config.getoption("--object-store")
    with opened("s3-server" if kind == "directory" else kind, folder) as store:
        with running(folder, store.variables) as client:
            yield store, client


@pytest.fixture(scope="module")
def source(on_s3):
    items = ({"pk": {"S": f"p{n}"}, "text": {"S": "x" * 1000}} for n in range(100))
    return Tables(on_s3[1]).make([every_type(pk={"S": "every"}), *items])


def test_a_backup_in_s3_is_restored_and_deleted(on_s3, source):
    store, client = on_s3
    arn = client.create_backup(TableName=source, BackupName="in-s3")["BackupDetails"]["BackupArn"]
    available(client, arn)
    folder = f"/backups/{arn.rsplit('/', 1)[1]}/"
    files = lambda: [key for bucket in store.buckets() for key in store.keys(bucket) if folder in key]
    assert files()
    client.restore_table_from_backup(TargetTableName="restored", BackupArn=arn)
    active(client, "restored")
    assert items_of(client, "restored") == items_of(client, source)
    kept = files()
    client.delete_backup(BackupArn=arn)
    until("its deletion noted", lambda: [key for key in files() if key.endswith("/deleted.json")])
    # The files go a day after the note.
    assert set(kept) < set(files())


def test_the_store_passes_the_check_of_a_second_store_and_gives_back_a_lost_cluster(on_s3, tmp_path):
    store = on_s3[0]
    scheme = store.variables["STATOR_BACKUP_STORE"].split(":")[0]
    bucket = store.new_bucket()
    location = f"{scheme}://{bucket}/copies"
    second = {name.replace("BACKUP", "BACKUP_COPY"): value for name, value in store.variables.items()}
    with running(tmp_path / "lost", {**second, "STATOR_BACKUP_COPY_STORE": location}) as client:
        name = Tables(client).make([{"pk": {"S": "a"}}])
        available(client, client.create_backup(TableName=name, BackupName="copied")["BackupDetails"]["BackupArn"])
        until("copied", lambda: [key for key in store.keys(bucket) if key.endswith("/backup.json")])
    # The new cluster has a folder beside that of the lost one.
    with running(tmp_path / "new", {**store.variables, "STATOR_BACKUP_STORE": location}) as client:
        answer = administer(client, "/v1/restore-cluster", location=location)
        assert [(told["tableName"], told["source"]) for told in answer["tables"]] == [(name, "Backup")]
        active(client, name)
        assert items_of(client, name) == [{"pk": {"S": "a"}}]
        assert administer(client, "/v1/restore-cluster", location=location) == answer


def test_a_prefix_may_be_the_whole_key_of_a_file(on_s3):
    store, client = on_s3
    bucket = store.new_bucket()
    for key in ("songs.csv", "songs.cs", "other/songs.csv"):
        store.put(bucket, key, f"pk\n{key}\n".encode())
    begun = begin_import(client, "one-file", bucket, "songs.csv", "CSV")
    assert import_ended(client, begun["ImportArn"])["ImportStatus"] == "COMPLETED"
    active(client, "one-file")
    assert items_of(client, "one-file") == [{"pk": {"S": "songs.csv"}}]


def test_an_export_to_s3_is_imported(on_s3, source):
    store, client = on_s3
    bucket = store.new_bucket()
    switch_recovery(client, source, True)
    table = client.describe_table(TableName=source)["Table"]["TableArn"]
    begun = client.export_table_to_point_in_time(TableArn=table, S3Bucket=bucket)["ExportDescription"]
    described = export_ended(client, begun["ExportArn"])
    assert exported_items(store, described) == items_of(client, source)
    prefix = described["ExportManifest"].replace("manifest-summary.json", "data/")
    begun = begin_import(client, "imported", bucket, prefix, "DYNAMODB_JSON", InputCompressionType="GZIP")
    assert import_ended(client, begun["ImportArn"])["ImportStatus"] == "COMPLETED"
    active(client, "imported")
    assert items_of(client, "imported") == items_of(client, source)


def test_a_store_over_http_needs_no_ca_certificates_and_one_over_https_says_that_it_does(on_s3, tmp_path):
    variables = {**on_s3[0].variables, "SSL_CERT_FILE": os.devnull, "SSL_CERT_DIR": str(tmp_path / "none")}
    with running(tmp_path / "http", variables) as client:
        name = Tables(client).make([{"pk": {"S": "a"}}])
        available(client, client.create_backup(TableName=name, BackupName="plain")["BackupDetails"]["BackupArn"])
    variables["STATOR_BACKUP_OPTIONS"] = variables["STATOR_BACKUP_OPTIONS"].replace("http://", "https://")
    with running(tmp_path / "https", variables) as client:
        name = Tables(client).make([{"pk": {"S": "a"}}])
        with pytest.raises(ClientError, match="install ca-certificates.*No CA certificates were loaded"):
            make_client(client.meta.endpoint_url).create_backup(TableName=name, BackupName="secure")


def test_backups_are_in_the_data_directory_unless_told_otherwise_and_outlast_a_restart(tmp_path):
    with running(tmp_path, {}) as client:
        name = Tables(client).make([{"pk": {"S": "a"}}])
        arn = client.create_backup(TableName=name, BackupName="kept")["BackupDetails"]["BackupArn"]
        available(client, arn)
        client.delete_table(TableName=name)
    (manifest,) = (tmp_path / "data/backups").rglob("backup.json")
    assert manifest.parent.name == arn.rsplit("/", 1)[1]
    with running(tmp_path, {}) as client:
        assert available(client, arn)["BackupDetails"]["BackupName"] == "kept"
        client.restore_table_from_backup(TargetTableName=name, BackupArn=arn)
        active(client, name)
        assert items_of(client, name) == [{"pk": {"S": "a"}}]


def administer(client, path, **body):
    """Sends a request to the admin API, which `dev` has beside that of DynamoDB."""
    json_type = {"Content-Type": "application/json"}
    request = AWSRequest("POST", client.meta.endpoint_url + path, json_type, json.dumps(body).encode())
    SigV4Auth(Credentials(ACCESS_KEY, SECRET_KEY), "stator-admin", REGION).add_auth(request)
    prepared = urllib.request.Request(request.url, method="POST", data=request.data, headers=dict(request.headers))
    deadline = time.monotonic() + START_SECONDS
    while True:
        try:
            with urllib.request.urlopen(prepared, timeout=60) as answer:
                return json.loads(answer.read())
        except urllib.error.HTTPError as refusal:
            # As above: the node has just started.
            assert refusal.code == 503 and time.monotonic() < deadline, refusal.read()
            time.sleep(0.1)


def test_another_cluster_restores_a_backup_from_its_folder(tmp_path):
    with running(tmp_path / "first", {}) as client:
        name = Tables(client).make([every_type(pk={"S": "a"})])
        available(client, client.create_backup(TableName=name, BackupName="moved")["BackupDetails"]["BackupArn"])
        items = items_of(client, name)
    (manifest,) = (tmp_path / "first/data/backups").rglob("backup.json")
    with running(tmp_path / "second", {}) as client:
        answer = administer(client, "/v1/restore-table", location=manifest.parent.as_uri(), tableName="moved")
        assert "tableDescription" in answer
        active(client, "moved")
        assert items_of(client, "moved") == items


def test_a_copy_in_a_second_store_outlives_the_first(tmp_path):
    first, second = tmp_path / "first-store", tmp_path / "second-store"
    first.mkdir()
    second.mkdir()
    stores = {"STATOR_BACKUP_STORE": first.as_uri(), "STATOR_BACKUP_COPY_STORE": second.as_uri()}
    with running(tmp_path / "lost", stores) as client:
        name = Tables(client).make([every_type(pk={"S": "a"})])
        available(client, client.create_backup(TableName=name, BackupName="copied")["BackupDetails"]["BackupArn"])
        items = items_of(client, name)
        until("copied", lambda: files_in(second, "backup.json"))
    shutil.rmtree(first)
    (manifest,) = second.rglob("backup.json")
    with running(tmp_path / "new", {"STATOR_BACKUP_STORE": second.as_uri()}) as client:
        answer = administer(client, "/v1/restore-cluster", location=manifest.parents[2].as_uri())
        assert [(told["tableName"], told["source"]) for told in answer["tables"]] == [(name, "Backup")]
        active(client, name)
        assert items_of(client, name) == items


def test_all_tables_of_a_lost_cluster_return(tmp_path):
    with running(tmp_path / "lost", {}) as client:
        recorded = Tables(client).make([{"pk": {"S": "a"}}], Tags=[{"Key": "of", "Value": "recorded"}])
        lifetime = {"Enabled": True, "AttributeName": "expires"}
        client.update_time_to_live(TableName=recorded, TimeToLiveSpecification=lifetime)
        switch_recovery(client, recorded, True, RecoveryPeriodInDays=3)
        saved = Tables(client).make([{"pk": {"S": "a"}}])
        available(client, client.create_backup(TableName=saved, BackupName="last")["BackupDetails"]["BackupArn"])
        for name in (recorded, saved):
            client.put_item(TableName=name, Item={"pk": {"S": "b"}})
        restorable(client, recorded, time.time())
    (cluster,) = (tmp_path / "lost/data/backups").rglob("cluster.json")
    with running(tmp_path / "new", {}) as client:
        answer = administer(client, "/v1/restore-cluster", location=cluster.parent.as_uri())
        sources = {told["tableName"]: told["source"] for told in answer["tables"]}
        assert sources == {recorded: "Archive", saved: "Backup"}, answer
        table = active(client, recorded)
        active(client, saved)
        assert [item["pk"]["S"] for item in items_of(client, recorded)] == ["a", "b"]
        # Without recovery a table returns from its last backup.
        assert [item["pk"]["S"] for item in items_of(client, saved)] == ["a"]
        settings = lambda: (
            client.list_tags_of_resource(ResourceArn=table["TableArn"])["Tags"],
            client.describe_time_to_live(TableName=recorded)["TimeToLiveDescription"].get("AttributeName"),
            recovery(client, recorded).get("RecoveryPeriodInDays"),
        )
        expected = ([{"Key": "of", "Value": "recorded"}], "expires", 3)
        until("all settings", lambda: settings() == expected)
