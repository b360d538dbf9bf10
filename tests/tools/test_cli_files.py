"""`stator import` and `export` with the files of people and of other tools."""

import gzip
import json
import re
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from botocore.client import BaseClient
from cli_support import DEADLINE_SECONDS, Stator, eventually
from conftest import conformance
from harness import DaxProxy

ITEM = {
    "pk": {"S": "1"},
    "zip": {"S": "01234"},
    "total": {"N": "-1234567890123456789012345678901234567.8"},
    "paid": {"BOOL": True},
    "note": {"NULL": True},
    "lines": {"L": [{"M": {"sku": {"S": "a"}}}]},
}


@pytest.fixture(scope="module")
def api(node: str) -> BaseClient:
    return conformance.make_client(node)


@pytest.fixture(scope="module")
def stator(node: str) -> Stator:
    return Stator("--endpoint", node)


@pytest.fixture
def table(api: BaseClient) -> Iterator[str]:
    """Its key is the string `pk`."""
    name = conformance.create_table(api)
    yield name
    api.delete_table(TableName=name)


def drained(api: BaseClient, table: str) -> list[dict[str, Any]]:
    """Removes and returns all items."""
    items = api.scan(TableName=table, ConsistentRead=True)["Items"]
    for item in items:
        api.delete_item(TableName=table, Key={"pk": item["pk"]})
    return items


def test_no_line_of_a_csv_is_dropped_in_silence(stator: Stator, table: str) -> None:
    text = b"People\na17,Anna\nb02,Tom\npk,name\nk90,Li\npk,name\n"
    said = stator("import", "-", "-t", table, "--format=csv", given=text, code=1).err
    assert "-:2: the row is above the header, which is line 4" in said
    assert "line 1 was skipped as a title" in said and "line 6 repeats the header" in said
    assert "1 row written, 2 rows left out" in said


def test_the_types_of_a_csv_are_given_or_inferred(stator: Stator, api: BaseClient, table: str, tmp_path: Path) -> None:
    file, item = tmp_path / "t.csv", {**ITEM, "tags": {"SS": ["a"]}, "raw": {"B": b"\1"}}
    api.put_item(TableName=table, Item=item)
    assert "CSV has no types" in stator("export", "-t", table, "--out", file).err
    said = stator("import", table, file).err
    assert 'read as strings in "lines", "note", "paid", "tags", "total" (--infer-types' in said
    assert drained(api, table)[0]["paid"] == {"S": "true"}
    assert "strings" not in stator("import", table, file, "--infer-types", "--types", "tags=SS,raw=B").err
    assert drained(api, table) == [item]
    for types, reason in [("totl=N", "no such column"), ("pk=N", "is a key of type S"), ("paid=N", "is not a number")]:
        assert reason in stator("import", table, file, "--types", types, code=1).err
    file.write_text("pk,zip\na,01234\nb,12345\n")
    assert 'some as other types in "zip" (--types' in stator("import", table, file, "--infer-types").err


def test_an_import_overwrites_or_keeps_and_says_which(stator: Stator, table: str) -> None:
    command = ["import", "-", "-t", table, "--format=csv"]
    assert "overwrite existing items" in stator(*command, given=b"pk,v\na,old\n").err
    said = stator(*command, "--if-absent", given=b"pk,v\na,new\nb,new\n").err
    assert said == "1 row written, 1 existing item kept\n"
    assert {item["pk"]: item["v"] for item in stator.lines("scan", table, "--consistent")} == {"a": "old", "b": "new"}


def test_an_interrupted_import_can_be_continued(stator: Stator, api: BaseClient, table: str, tmp_path: Path) -> None:
    rejects = tmp_path / "rejects"
    command = ["import", "-", "-t", table, "--format=csv", "--requests=2", f"--rejects={rejects}"]
    text = "pk,v\n,bad\n" + "".join(f"{number},{'x' * 2000}\n" for number in range(300))
    with stator.started(*command, stdin=subprocess.PIPE) as process:
        process.stdin.write(text)
        process.stdin.flush()
        eventually(lambda: api.scan(TableName=table, Select="COUNT")["Count"] > 100)
        process.send_signal(signal.SIGINT)
        assert process.wait(DEADLINE_SECONDS) == 130
        said = process.stderr.read()
    found = re.search(r"stopped; at least [1-9]\d+ rows written.*\n.* --skip-rows (\d+)", said)
    assert found, said
    rest = 301 - int(found[1])
    assert f"{rest} rows written" in stator(*command, "--skip-rows", found[1], given=text.encode()).err
    assert stator("scan", table, "--count", "--consistent").out == "300\n"
    assert rejects.read_text().startswith("-\t2\t")


@pytest.mark.parametrize("output", ["json", "dynamodb-json"])
def test_the_output_of_scan_is_imported(
    stator: Stator, api: BaseClient, table: str, tmp_path: Path, output: str
) -> None:
    api.put_item(TableName=table, Item=ITEM)
    printed = stator("scan", table, "--consistent", "-o", output).stdout
    drained(api, table)
    for file in [tmp_path / "f.json", tmp_path / "f"]:
        file.write_bytes(printed)
        assert "fewer rows" in stator("import", file, "-t", table, "--skip-rows=2", code=1).err
        assert ("no sets" in stator("import", file, "-t", table).err) == (output == "json")
        assert drained(api, table) == [ITEM]


def test_a_workbench_model_is_imported(stator: Stator, api: BaseClient, table: str, tmp_path: Path) -> None:
    tables = [{"TableName": "other", "TableData": [{"pk": {"S": "x"}}]}, {"TableName": table, "TableData": [ITEM]}]
    (tmp_path / "model.json").write_text(json.dumps({"ModelName": "shop", "DataModel": tables}, indent=2))
    assert 'left out: "other"' in stator("import", tmp_path / "model.json", "-t", table).err
    assert drained(api, table) == [ITEM]


def test_a_data_pipeline_export_is_imported(stator: Stator, api: BaseClient, table: str, tmp_path: Path) -> None:
    (tmp_path / "part.json").write_text('{"pk":{"s":"a"},"tags":{"sS":["b"]}}\n')
    stator("import", tmp_path / "part.json", "-t", table)
    assert drained(api, table) == [{"pk": {"S": "a"}, "tags": {"SS": ["b"]}}]


@pytest.mark.parametrize(
    ("form", "expected"),
    [("ion", "{'$1':"), ("csv", ',"a;=1+1;b"\n'), ("spreadsheet", ',"a;\'=1+1;b"\n')],
)
def test_an_export_is_quoted_for_its_reader(
    stator: Stator, api: BaseClient, table: str, form: str, expected: str
) -> None:
    item = {"pk": {"S": "a"}, "$1": {"S": "a;=1+1;b"}}
    api.put_item(TableName=table, Item=item)
    exported = stator("export", "-t", table, "--consistent", "--format", form)
    assert expected in exported.out
    drained(api, table)
    stator("import", table, "-", "--format", form, given=exported.stdout)
    assert drained(api, table) == [item]


def test_an_export_through_a_stale_cache_has_every_acknowledged_write(node: str, table: str, tmp_path: Path) -> None:
    with DaxProxy("dev", tmp_path / "cache", node, data=None) as cache:
        cached = Stator("--endpoint", cache.url)
        assert cached("export", table, "--eventual").err == "0 items exported\n"
        cached("put", table, "pk=a")
        assert cached("export", table, "--eventual").err == "0 items exported\n", "the cache has the pages of the scan"
        assert cached("export", table).err == "1 item exported\n"


def test_the_reason_for_an_unreadable_file_is_printed_once(stator: Stator, table: str, tmp_path: Path) -> None:
    for name, content in [("cut.csv.gz", gzip.compress(b"pk\na\n")[:-4]), ("keyless.csv", b"a,b\n"), ("f", b"pk\n")]:
        (tmp_path / name).write_bytes(content)
        for command in [["import", "-t", table], ["put", table, "--file"]]:
            parts = stator(*command, tmp_path / name, code=1).err.splitlines()[-1].split(": ")
            assert parts[0] == "error" and len(parts) == len(set(parts)), parts


def test_the_table_is_the_first_argument(stator: Stator, table: str) -> None:
    assert stator("export", table).err == "0 items exported\n"
    for wrong in [["export"], ["export", table, "-t", table], ["import", table], ["import", "-t", table]]:
        stator(*wrong, code=2)


def test_numbers_at_the_ends_of_buffers_are_read_and_unread_rows_are_reported(stator: Stator, table: str) -> None:
    rows = [{"pk": str(number), "v": [-0.5] * (300 + number % 7)} for number in range(600)]
    command = ("import", table, "-", "--format=json", "--dry-run")
    for text in (json.dumps(rows), "\n".join(map(json.dumps, rows))):
        assert stator(*command, given=text.encode()).err == "600 rows could be written\n"
    said = stator(*command, given=b'[{"pk": "a"}, {"pk": b}, {"pk": "c"}]', code=1).err
    assert "1 row could be written, 1 row left out, 1 line not read to the end" in said


def test_a_dry_run_leaves_out_the_rows_that_the_import_leaves_out(
    stator: Stator, api: BaseClient, tmp_path: Path
) -> None:
    def keys(*names: str) -> list[dict[str, str]]:
        return [{"AttributeName": it, "KeyType": role} for it, role in zip(names, ("HASH", "RANGE"), strict=True)]

    everything = {"Projection": {"ProjectionType": "ALL"}}
    vector = {"VectorAttribute": {"AttributeName": "v"}, "Dimensions": 2, "DistanceFunction": "COSINE"}
    api.create_table(
        TableName="dry-run",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=keys("pk", "sk"),
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "g", "l")],
        GlobalSecondaryIndexes=[{"IndexName": "global", "KeySchema": keys("g", "sk"), **everything}],
        LocalSecondaryIndexes=[{"IndexName": "local", "KeySchema": keys("pk", "l"), **everything}],
        VectorIndexes=[{"IndexName": "similar", **vector, **everything}],
    )
    api.get_waiter("table_exists").wait(TableName="dry-run", WaiterConfig={"Delay": 1})
    rows: list[dict[str, Any]] = [{"v": it} for it in ([0, 1], [0], [0, "1"], [0, 1e39], None)]
    rows += [{"g": "x" * 2048}, {"g": "x" * 2049}, {"l": "x" * 1024}, {"l": "x" * 1025}]
    rows += [{"l": "x", "text": "x" * size} for size in (204_000, 205_000)] + [{"text": "x" * 205_000}]
    text = "\n".join(json.dumps({"pk": "a", "sk": str(at), **row}) for at, row in enumerate(rows)).encode()
    for flags in (["--dry-run"], []):
        stator("import", "dry-run", "-", "--format=json", f"--rejects={tmp_path / 'out'}", *flags, given=text, code=1)
        lines = sorted(int(line.split("\t")[1]) for line in (tmp_path / "out").read_text().splitlines())
        assert lines == [2, 3, 4, 5, 7, 9, 11], flags
    api.delete_table(TableName="dry-run")


def test_likely_mistakes_get_their_remedy(stator: Stator, table: str, tmp_path: Path) -> None:
    stator("put", table, "pk=a", "total:=20")
    assert "--format parquet" in stator("export", table, "-o", "parquet", cwd=tmp_path).err
    assert "is a folder" in stator("export", table, "--format=parquet", "-o", "lake/", cwd=tmp_path, code=1).err
    assert stator("scan", table, "--consistent", "--count", "--filter=total == 20").out == "1\n"
    assert table in stator("list-tables").out and table in stator("describe", table).out
