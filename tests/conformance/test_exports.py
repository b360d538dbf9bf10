"""ExportTableToPointInTime, DescribeExport and ListExports, and the files that they leave in the object store."""

import base64
import gzip
import hashlib
import json
import os
import re
import sys
import time
import uuid
from decimal import Decimal

import duckdb
import pytest
from jobs import (
    ID,
    TIMEOUT,
    active,
    begin_import,
    every_type,
    export_ended,
    exported_items,
    exported_lines,
    from_json,
    import_ended,
    items_of,
    restorable,
    second_after,
    sorted_items,
    switch_recovery,
    tables,
    until,
    window_start,
)

pytestmark = pytest.mark.endpoints("node")

PREFIX = "some/folder"
EXPORTS = {
    "json": {"S3Prefix": PREFIX},
    "ion": {"S3Prefix": "ion", "ExportFormat": "ION", "ExportType": "FULL_EXPORT"},
    "filtered": {
        "FilterSpecification": {
            "KeyConditionExpression": "pk = :pk AND sk > :sk",
            "FilterExpression": "#n >= :n",
            "ExpressionAttributeNames": {"#n": "n"},
            "ExpressionAttributeValues": {":pk": {"S": "p1"}, ":sk": {"S": "s2"}, ":n": {"N": "20"}},
        }
    },
    "projected": {"FilterSpecification": {"ProjectionExpression": "pk, n"}},
}


def numbered_items():
    return [{"pk": {"S": f"p{n % 4}"}, "sk": {"S": f"s{n % 9}-{n}"}, "n": {"N": str(n)}} for n in range(60)]


@pytest.fixture(scope="module")
def source(client, tables):
    """A table that has just got recovery: an export needs no more."""
    name = tables.make([every_type(pk={"S": "every"}, sk={"S": "type"}), *numbered_items()], sort_key="S")
    switch_recovery(client, name, True)
    return client.describe_table(TableName=name)["Table"]


def export(client, table, bucket, **more):
    """Asks for an export. Another one of the same moment may be in its way."""

    def asked():
        try:
            return client.export_table_to_point_in_time(TableArn=table["TableArn"], S3Bucket=bucket, **more)
        except client.exceptions.ExportConflictException:
            return None

    return until("an export", asked)["ExportDescription"]


@pytest.fixture(scope="module")
def answers(client, source, object_store):
    """What the request for each export was answered. All are begun at once, each with a bucket of its own."""
    return {label: export(client, source, object_store.new_bucket(), **more) for label, more in EXPORTS.items()}


@pytest.fixture
def exported(client, answers):
    """The description of an export that has ended."""

    def ended(label):
        described = export_ended(client, answers[label]["ExportArn"])
        assert described["ExportStatus"] == "COMPLETED", described
        return described

    return ended


def folder_of(described):
    return f"{described['S3Prefix']}/AWSDynamoDB/{described['ExportArn'].rsplit('/', 1)[1]}"


def test_an_export_is_answered_at_once(source, answers):
    answer = answers["json"]
    assert answer["ExportStatus"] == "IN_PROGRESS"
    assert re.search(f":table/{source['TableName']}/export/{ID}$", answer["ExportArn"])
    assert (answer["TableArn"], answer["TableId"]) == (source["TableArn"], source["TableId"])
    assert (answer["S3Prefix"], answer["ExportFormat"]) == (PREFIX, "DYNAMODB_JSON")
    assert {"StartTime", "ExportTime", "S3Bucket", "ClientToken"} <= set(answer)
    assert "ExportType" not in answer
    assert (answers["ion"]["ExportFormat"], answers["ion"]["ExportType"]) == ("ION", "FULL_EXPORT")


def test_an_export_ends_with_counts_and_its_manifest(exported):
    described = exported("json")
    assert described["ExportManifest"] == f"{folder_of(described)}/manifest-summary.json"
    assert described["ItemCount"] == 61
    assert described["BilledSizeBytes"] > 0
    assert described["StartTime"] <= described["EndTime"]
    assert "FailureCode" not in described


def test_the_manifest_sums_the_export_up(object_store, exported):
    described = exported("json")
    summary = json.loads(object_store.get(described["S3Bucket"], described["ExportManifest"]))
    expected = {
        "version": "2020-06-30",
        "exportArn": described["ExportArn"],
        "tableArn": described["TableArn"],
        "tableId": described["TableId"],
        "s3Bucket": described["S3Bucket"],
        "s3Prefix": PREFIX,
        "manifestFilesS3Key": f"{folder_of(described)}/manifest-files.json",
        "billedSizeBytes": described["BilledSizeBytes"],
        "itemCount": 61,
        "outputFormat": "DYNAMODB_JSON",
    }
    assert {member: summary[member] for member in expected} == expected
    for member in ("startTime", "endTime", "exportTime"):
        assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z", summary[member])


def test_the_files_are_where_the_manifest_says_and_nowhere_else(object_store, exported):
    described = exported("json")
    bucket, folder = described["S3Bucket"], folder_of(described)
    get = lambda key: object_store.get(bucket, key)
    files = [json.loads(line) for line in get(f"{folder}/manifest-files.json").splitlines()]
    assert sum(file["itemCount"] for file in files) == 61
    for file in files:
        assert re.fullmatch(f"{folder}/data/[^/]+\\.json\\.gz", file["dataFileS3Key"])
        body = get(file["dataFileS3Key"])
        assert file["md5Checksum"] == base64.b64encode(hashlib.md5(body).digest()).decode()
        assert file["etag"]
        assert len(gzip.decompress(body).splitlines()) == file["itemCount"]
    kinds = ("checksum", "json", "md5")
    manifests = [f"{folder}/manifest-{name}.{kind}" for name in ("files", "summary") for kind in kinds]
    data = [file["dataFileS3Key"] for file in files]
    assert object_store.keys(bucket) == sorted([f"{folder}/_started", *manifests, *data])
    assert get(f"{folder}/_started") == b""
    for name in ("files", "summary"):
        digest = hashlib.md5(get(f"{folder}/manifest-{name}.json"))
        checksum = get(f"{folder}/manifest-{name}.checksum").decode().strip()
        assert checksum in (digest.hexdigest(), base64.b64encode(digest.digest()).decode())


def test_an_export_has_all_items(client, source, object_store, exported):
    assert exported_items(object_store, exported("json")) == items_of(client, source["TableName"])


def from_ion(value):
    """What a value of an export in Ion is in DynamoDB."""
    from amazon.ion.core import IonType

    kind, marks = value.ion_type, [mark.text for mark in value.ion_annotations]
    if marks:
        (mark,) = marks
        key, set_type = {"$dynamodb_SS": ("S", "SS"), "$dynamodb_NS": ("N", "NS"), "$dynamodb_BS": ("B", "BS")}[mark]
        return {set_type: [from_ion(element)[key] for element in value]}
    if kind == IonType.LIST:
        return {"L": [from_ion(element) for element in value]}
    if kind == IonType.STRUCT:
        return {"M": {name: from_ion(element) for name, element in value.items()}}
    if kind == IonType.DECIMAL:
        return {"N": plain_number(value)}
    return {
        IonType.STRING: lambda: {"S": str(value)},
        IonType.BLOB: lambda: {"B": bytes(value)},
        IonType.BOOL: lambda: {"BOOL": bool(value)},
        IonType.NULL: lambda: {"NULL": True},
    }[kind]()


def plain_number(number):
    """A number as DynamoDB writes it: without an exponent, and without zeros at the end of a fraction."""
    text = f"{Decimal(number):f}"
    return text.rstrip("0").rstrip(".") if "." in text else text


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="amazon.ion has no wheel for this Python")
def test_a_library_for_ion_reads_an_export_in_ion(client, source, object_store, exported):
    from amazon.ion import simpleion

    described = exported("ion")
    lines = exported_lines(object_store, described)
    assert all(line.startswith("$ion_1_0 {Item:{") for line in lines)
    items = [from_ion(simpleion.loads(line))["M"]["Item"]["M"] for line in lines]
    assert sorted_items(items) == items_of(client, source["TableName"])
    keys = object_store.keys(described["S3Bucket"], f"{folder_of(described)}/data/")
    assert keys and all(key.endswith(".ion.gz") for key in keys)


def query_files(folder, sql):
    """Runs SQL over the exported files in a folder. DuckDB may not fetch anything for it."""
    with duckdb.connect(config={"autoinstall_known_extensions": "false"}) as connection:
        return connection.execute(sql, {"files": f"{folder}/*.json.gz"}).fetchall()


def test_duckdb_reads_an_export_as_it_is(object_store, exported, tmp_path):
    described = exported("json")
    for key in object_store.keys(described["S3Bucket"], f"{folder_of(described)}/data/"):
        (tmp_path / key.rsplit("/", 1)[1]).write_bytes(object_store.get(described["S3Bucket"], key))
    (counted,) = query_files(tmp_path, "SELECT count(*), count(Item.n), sum(Item.n.N::INT) FROM read_json($files)")
    assert counted == (61, 60, sum(range(60)))
    grouped = query_files(tmp_path, "SELECT Item.pk.S, count(*) FROM read_json($files) GROUP BY 1 ORDER BY 1")
    assert grouped == [("every", 1), ("p0", 15), ("p1", 15), ("p2", 15), ("p3", 15)]


def test_an_export_can_be_filtered(object_store, exported):
    described = exported("filtered")
    wanted = [item for item in numbered_items() if item["pk"]["S"] == "p1" and item["sk"]["S"] > "s2"]
    wanted = [item for item in wanted if int(item["n"]["N"]) >= 20]
    assert exported_items(object_store, described) == sorted_items(wanted)
    assert 0 < len(wanted) == described["ItemCount"]
    assert described["FilterSpecification"]["FilterExpression"] == "#n >= :n"
    # Without a prefix the folder is at the top of the bucket.
    assert described["ExportManifest"].startswith("AWSDynamoDB/")


def test_an_export_can_have_some_attributes_only(object_store, exported):
    wanted = [{name: item[name] for name in ("pk", "n")} for item in numbered_items()]
    assert exported_items(object_store, exported("projected")) == sorted_items([*wanted, {"pk": {"S": "every"}}])


@pytest.mark.parametrize(("label", "input_format"), [("json", "DYNAMODB_JSON"), ("ion", "ION")])
def test_an_export_can_be_imported(client, source, exported, tables, label, input_format):
    described, target = exported(label), tables.new_name()
    begun = begin_import(
        client,
        target,
        described["S3Bucket"],
        f"{folder_of(described)}/data/",
        input_format,
        keys={"pk": "S", "sk": "S"},
        InputCompressionType="GZIP",
    )
    done = import_ended(client, begun["ImportArn"])
    assert (done["ImportStatus"], done["ImportedItemCount"], done["ErrorCount"]) == ("COMPLETED", 61, 0), done
    active(client, target)
    assert items_of(client, target) == items_of(client, source["TableName"])


def listed(client, table, **more):
    """The ARNs of a table's exports, page by page."""
    pages, start = [], {}
    while True:
        page = client.list_exports(TableArn=table["TableArn"], **more, **start)
        pages.append([entry["ExportArn"] for entry in page["ExportSummaries"]])
        if "NextToken" not in page:
            return pages
        start = {"NextToken": page["NextToken"]}


def test_exports_are_listed_newest_first(client, source, answers):
    arns = {answer["ExportArn"] for answer in answers.values()}
    until("all exports listed", lambda: arns <= set(sum(listed(client, source), [])))
    pages = listed(client, source, MaxResults=2)
    assert all(len(page) <= 2 for page in pages)
    found = sum(pages, [])
    assert found == sorted(found, reverse=True)
    assert len(set(found)) == len(found)
    assert arns <= set(found)
    assert sum(listed(client, source), []) == found


def test_a_token_makes_one_export(client, source, refused, object_store, tables):
    name = tables.make([{"pk": {"S": "a"}}])
    switch_recovery(client, name, True)
    table = client.describe_table(TableName=name)["Table"]
    same = {"TableArn": table["TableArn"], "S3Bucket": object_store.new_bucket(), "ClientToken": uuid.uuid4().hex}
    first, second = (client.export_table_to_point_in_time(**same)["ExportDescription"] for _ in range(2))
    assert first["ExportArn"] == second["ExportArn"]
    assert first["ClientToken"] == same["ClientToken"]
    answer = refused(client.export_table_to_point_in_time, **same, ExportFormat="ION")
    message = "Export conflict: Duplicate request detected with conflicting parameters"
    assert (answer.code, answer.message) == ("ExportConflictException", message)
    export_ended(client, first["ExportArn"])
    assert until("a list", lambda: listed(client, table)[0]) == [first["ExportArn"]]


def test_a_refused_export_leaves_nothing_behind(client, source, refused, object_store, tables):
    off = client.describe_table(TableName=tables.make())["Table"]
    bucket = object_store.new_bucket()
    ask = lambda table, **more: refused(
        client.export_table_to_point_in_time, TableArn=table["TableArn"], S3Bucket=bucket, **more
    )
    answer = ask(off)
    message = f"Point in time recovery is not enabled for table '{off['TableName']}'"
    assert (answer.code, answer.message) == ("PointInTimeRecoveryUnavailableException", message)
    for offset in (-3600, 3600):
        answer = ask(source, ExportTime=int(time.time()) + offset)
        assert (answer.code, answer.message) == ("InvalidExportTimeException", "Export Time is invalid")
    missing = {"TableArn": off["TableArn"].replace(off["TableName"], "no-such-table")}
    assert ask(missing).code == "TableNotFoundException"
    assert object_store.keys(bucket) == []
    assert listed(client, off) == [[]]


def incremental(beginning, end, **more):
    specification = {"ExportFromTime": beginning, "ExportToTime": end, **more}
    return {"ExportType": "INCREMENTAL_EXPORT", "IncrementalExportSpecification": specification}


def test_an_incremental_export_covers_at_least_fifteen_minutes(client, source, refused, object_store):
    first = window_start(client, source["TableName"])
    restorable(client, source["TableName"], first + 1)
    answer = refused(
        client.export_table_to_point_in_time,
        TableArn=source["TableArn"],
        S3Bucket=object_store.new_bucket(),
        **incremental(first, first + 1),
    )
    message = "Difference between export period from time and export period to time is less than 15 minutes"
    assert (answer.code, answer.message) == ("InvalidExportTimeException", message)


def test_an_unknown_export_is_not_described(client, source, refused):
    unknown = f"{source['TableArn']}/export/01489602797149-73d8d5bc"
    assert refused(client.describe_export, ExportArn=unknown).code == "ExportNotFoundException"


@pytest.mark.long
def test_an_incremental_export_has_what_changed(client, object_store, tables):
    item = lambda pk, v: {"pk": {"S": pk}, "v": {"N": str(v)}}
    name = tables.make([item("same", 0), item("changed", 0), item("removed", 0)])
    switch_recovery(client, name, True)
    beginning = second_after(window_start(client, name))
    second_after(beginning)
    for changed in (item("changed", 1), item("changed", 2), item("added", 1), item("brief", 1)):
        client.put_item(TableName=name, Item=changed)
    for removed in ("removed", "brief"):
        client.delete_item(TableName=name, Key={"pk": {"S": removed}})
    end = beginning + 15 * 60
    restorable(client, name, end, TIMEOUT + 15 * 60)
    client.put_item(TableName=name, Item=item("later", 1))
    table = client.describe_table(TableName=name)["Table"]
    expected = {
        "changed": (item("changed", 2), item("changed", 0)),
        "added": (item("added", 1), None),
        "removed": (None, item("removed", 0)),
    }
    for view in ({}, {"ExportViewType": "NEW_IMAGE"}):
        begun = export(client, table, object_store.new_bucket(), **incremental(beginning, end, **view))
        described = export_ended(client, begun["ExportArn"])
        summary = json.loads(object_store.get(described["S3Bucket"], described["ExportManifest"]))
        assert (summary["version"], summary["exportType"]) == ("2023-08-01", "INCREMENTAL_EXPORT")
        assert object_store.keys(described["S3Bucket"], "AWSDynamoDB/data/")
        found = {}
        for line in map(json.loads, exported_lines(object_store, described)):
            micros = int(line["Metadata"]["WriteTimestampMicros"]["N"])
            assert beginning <= micros / 1_000_000 < end
            key = line["Keys"]["pk"]["S"]
            assert key not in found
            found[key] = tuple(from_json(line[image]) if image in line else None for image in ("NewImage", "OldImage"))
        # What came and went in between is there with its key only, or not at all.
        assert found.pop("brief", (None, None)) == (None, None)
        assert found == {key: (new, None if view else old) for key, (new, old) in expected.items()}
