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
    assert "1 item written, 2 rows left out" in said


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
    assert said == "1 item written, 1 existing item kept\n"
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
    found = re.search(r"stopped; at least [1-9]\d+ items written.*\n.* --skip-rows (\d+)", said)
    assert found, said
    rest = 301 - int(found[1])
    assert f"{rest} items written" in stator(*command, "--skip-rows", found[1], given=text.encode()).err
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
