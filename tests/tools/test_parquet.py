"""Parquet files of exports and triggers, as DuckDB and pyarrow read them, and imports of their files."""

import contextlib
import datetime
import gzip
import itertools
import json
import os
import random
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
import pyarrow
import pyarrow.parquet
import pytest
from cli_support import dev_node, eventually
from conftest import conformance
from harness import files_in, free_ports
from target_support import Json, Table, secret, started

pytestmark = pytest.mark.extended

DIGITS = "1234567890.1234567890123456789012345678"
ODD: Json = {
    "total": {"S": "free"},
    "exact": {"N": DIGITS},
    "Total": {"N": "1E+125"},
    "_rest": {"NULL": True},
    'a"; DROP --': {"M": {"list": {"L": [{"S": "=1\r\n表"}, {"N": DIGITS}]}}},
    "sets": {"L": [{"SS": ["a"]}, {"NS": ["1"]}, {"BS": [b"\x00"]}]},
    "bytes": {"B": b"\x00\xff"},
    "paid": {"BOOL": False},
}


def items_of(table: Table) -> dict[str, Json]:
    pages = table.client.get_paginator("scan").paginate(TableName=table.name, ConsistentRead=True)
    return {item["pk"]["S"]: item for item in pages.search("Items")}


def select(script: Path, table: Table, columns: str, rest: str = "") -> list[tuple[Any, ...]]:
    with duckdb.connect(config={"autoinstall_known_extensions": "false"}) as sql:
        sql.execute(script.read_text())
        return list(sql.execute(f"SELECT {columns} FROM {table.name.replace('-', '_')}{rest}").fetchall())


def orders(node: str) -> Table:
    table = Table(node)
    for number in range(20):
        table.put(f"order {number}", number, total={"N": f"{number}.1"})
    table.put("odd", 20, **ODD)
    return table


def test_an_export_has_typed_columns_and_imports_as_it_was(node: str, tmp_path: Path) -> None:
    table, file = orders(node), tmp_path / "ann's [1].parquet"
    said = table.stator("export", table.name, "-o", file, "--types=total=decimal:2").err
    assert "only in _rest" in said and "is called Total_2" in said and "version=integer" in said
    read = pyarrow.parquet.read_table(file)
    types = [str(read.schema.field(name).type) for name in ("pk", "version", "total", "bytes", "paid")]
    assert types == ["string", "int64", "decimal128(38, 2)", "binary", "bool"]
    rests = {row["pk"]: json.loads(row["_rest"]) for row in read.to_pylist() if row["_rest"]}
    assert (list(rests), rests["odd"]["total"], rests["odd"]["exact"]) == (["odd"], ODD["total"], ODD["exact"])
    assert select(file.with_suffix(".duckdb.sql"), table, "count(*), sum(total)") == [(21, Decimal(192))]

    # The second file has passed through another writer.
    pyarrow.parquet.write_table(read, tmp_path / "rewritten.parquet", compression="zstd")
    for source in (file, tmp_path / "rewritten.parquet"):
        copy = Table(node)
        copy.stator("import", copy.name, source)
        assert items_of(copy) == items_of(table)


def test_an_export_names_the_columns_that_a_query_could_mistake(node: str, tmp_path: Path) -> None:
    table, file = Table(node), tmp_path / "a.parquet"
    dates = {"order-date": {"S": "dash"}, "order_date": {"S": "underscore"}}
    for key in "ab":
        table.put(key, 1, ratio={"N": "0.30000000000000004"}, **dates)
    table.put("wide", 1, **{f"flag{number}": {"BOOL": True} for number in range(250)})
    said = table.stator("export", table.name, "-o", file).err
    assert select(file.with_suffix(".duckdb.sql"), table, "max(order_date)") == [("underscore",)]
    assert "is called order_date_2" in said
    assert "sums are approximate" in said
    assert "at most 250 columns" in said
    assert "'surplus_char_handling' = 'FAIL'" in file.with_suffix(".redshift.sql").read_text()


def test_a_file_that_duckdb_has_rewritten_loses_no_edit_in_silence(node: str, tmp_path: Path) -> None:
    table, file, edited = Table(node), tmp_path / "a.parquet", tmp_path / "b.parquet"
    table.put("a", 1, total={"N": "1.005"}, tags={"SS": ["x"]}, **{"due-at": {"S": "noon"}})
    assert "rounds numbers" in table.stator("export", table.name, "-o", file, "--types=total=decimal:2").err
    for total, code, said in (("total", 0, "keep their own: due_at"), ("total + 1", 1, "different values")):
        duckdb.sql(f"COPY (SELECT * REPLACE ({total} AS total) FROM '{file}') TO '{edited}'")
        assert said in table.stator("import", table.name, edited, "--dry-run", code=code).err


def test_files_of_other_writers_are_imported(node: str, tmp_path: Path) -> None:
    table, file = Table(node), tmp_path / "rows.parquet"
    row = {"pk": "a", "price": Decimal(DIGITS), "v": [0.5, 0.1], "to": {"city": "Köln"}, "absent": None}
    row |= {"at": datetime.datetime(2026, 1, 2, 3, 4, 5, tzinfo=datetime.timezone.utc), "until": datetime.date.max}
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist([row]), file)
    duckdb.sql(f"COPY (SELECT * REPLACE ('b' AS pk) FROM '{file}') TO '{tmp_path}/duck.parquet'")
    table.stator("import", table.name, file)
    table.stator("import", table.name, tmp_path / "duck.parquet")
    expected: Json = {
        "price": {"N": DIGITS},
        "v": {"L": [{"N": "0.5"}, {"N": "0.1"}]},
        "to": {"M": {"city": {"S": "Köln"}}},
    }
    expected |= {"at": {"S": "2026-01-02T03:04:05.000000Z"}, "until": {"S": "9999-12-31"}}
    assert items_of(table) == {key: {"pk": {"S": key}, **expected} for key in "ab"}

    pyarrow.parquet.write_table(pyarrow.table({"pk": ["c"], "ratio": [float("nan")]}), file)
    assert "ratio" in table.stator("import", table.name, file, code=1).err
    file.write_bytes(file.read_bytes()[:-9])
    assert "Parquet" in table.stator("import", table.name, file, code=1).err
    assert len(items_of(table)) == 2


@pytest.mark.long
def test_a_finished_export_is_converted_only_if_it_is_whole(tmp_path: Path) -> None:
    with dev_node(tmp_path / "node") as node:
        table, bucket = orders(node), tmp_path / "node/data/backups/lake"
        bucket.mkdir(parents=True)
        db, recovery = table.client, {"PointInTimeRecoveryEnabled": True}
        db.update_continuous_backups(TableName=table.name, PointInTimeRecoverySpecification=recovery)
        eventually(lambda: "LatestRestorableDateTime" in str(db.describe_continuous_backups(TableName=table.name)))
        db.export_table_to_point_in_time(
            TableArn=db.describe_table(TableName=table.name)["Table"]["TableArn"], S3Bucket="lake"
        )
        (summary,) = eventually(lambda: files_in(bucket, "manifest-summary.json"))
        convert = ("export", "--format=parquet", "--from", summary.parent.as_uri(), "--out")
        (tmp_path / "out").mkdir()
        table.stator(*convert, (tmp_path / "out").as_uri())
        assert select(tmp_path / "out/duckdb.sql", table, "count(*), sum(version)") == [(21, 210)]
        copy = Table(node)
        copy.stator("import", copy.name, tmp_path / "out/data/part-00000.parquet")
        assert items_of(copy) == items_of(table)

        lost = max(summary.parent.glob("data/*"), key=lambda file: file.stat().st_size)
        lost.write_bytes(gzip.compress(gzip.decompress(lost.read_bytes()).replace(b"order", b"other")))
        assert "checksum" in table.stator(*convert, tmp_path / "partial.parquet", code=1).err
        lost.unlink()
        assert lost.name in table.stator(*convert, tmp_path / "partial.parquet", code=1).err
        assert not list(tmp_path.glob("partial*"))


@contextlib.contextmanager
def writing(table: Table, seed: int) -> Iterator[None]:
    """Changes and deletes items throughout the block, and at least fifty times."""
    done, chance = threading.Event(), random.Random(seed)

    def write() -> None:
        count = 0
        while (count := count + 1) < 50 or not done.wait(0.02):
            table.put(f"order {chance.randrange(10, 60)}", count, **{f"new_{seed}": {"S": str(count)}})
            table.delete(f"order {chance.randrange(10, 60)}")

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            done.set()
        writer.result()


def await_equal(folder: Path, table: Table, column: str) -> None:
    """Waits until DuckDB's view equals the table. Then it checks that pyarrow finds the same in the files."""
    expected = {(key, int(it["version"]["N"]), it.get(column, {}).get("S")) for key, it in items_of(table).items()}

    def is_equal() -> bool:
        with contextlib.suppress(duckdb.BinderException):
            return select(folder / "duckdb.sql", table, f"pk, version, {column}", " ORDER BY pk") == sorted(expected)
        return False

    eventually(is_equal)
    rows = [row for file in folder.glob("data/*.parquet") for row in pyarrow.parquet.read_table(file).to_pylist()]
    copy = max(row["_copy"] for row in rows)
    newest = {
        it["_key"]: it for it in sorted(rows, key=lambda row: row["_sequence"]) if it["_copy"] == copy and it["pk"]
    }
    assert {(it["pk"], it["version"], it.get(column)) for it in newest.values() if it["_event"] != "REMOVE"} == expected


def await_copies(folder: Path, count: int) -> None:
    eventually(lambda: len(list(folder.glob("data/*-complete.parquet"))) == count, 180)


def test_the_view_over_a_copy_and_its_changes_equals_the_table(node: str, tmp_path: Path) -> None:
    table, target = orders(node), {"Files": {"Url": tmp_path.as_uri(), "Format": "PARQUET"}}
    folder = tmp_path / table.name
    with table.trigger(tmp_path / "run", target, StartingPosition="LATEST") as worker:
        with writing(table, 1):
            await_copies(folder, 1)
        await_equal(folder, table, "new_1")
        with table.trigger(tmp_path / "rival", target) as rival:
            rival.wait_for_error(f"belongs to the trigger {worker.name}")
    assert DIGITS in select(folder / "duckdb.sql", table, "_rest", " WHERE pk = 'odd'")[0][0]
    assert "history" in table.stator("import", table.name, next(folder.glob("data/*-changes-*")), code=1).err


def test_a_copy_reports_what_it_misses_and_a_replay_chooses_its_types_anew(node: str, tmp_path: Path) -> None:
    table, files = Table(node), {"Url": tmp_path.as_uri(), "Format": "PARQUET"}
    folder = tmp_path / table.name
    table.put("trial", 0, total={"S": "20"})
    target = {"Files": files | {"Columns": [{"Name": "unitprice", "Type": "decimal:2"}]}}
    with table.trigger(tmp_path / "run", target, StartingPosition="LATEST") as worker:
        await_copies(folder, 1)
        table.delete("trial")
        table.put("a", 1, total={"N": "19.49"}, unitPrice={"N": "2"})
        worker.wait_for_delivery(2)
        said = table.stator("trigger", "status", worker.name, code=None).out
        assert '"total" has the type string' in said and 'no item has the attribute "unitprice"' in said
        # A replay begins at a whole second, and must not include the record of the trial.
        time.sleep(1)
        now = datetime.datetime.now(datetime.timezone.utc)
        table.stator("trigger", "replay", worker.name, "--from", now.isoformat())
        await_copies(folder, 2)
    assert select(folder / "duckdb.sql", table, "sum(total)") == [(Decimal("19.49"),)]
    assert {pyarrow.parquet.read_schema(it).field("_time").type.tz for it in folder.glob("data/*")} == {"UTC"}
    nameless = {"TableName": table.name, "Target": {"Files": files | {"Columns": [{"Name": "", "Type": "json"}]}}}
    refused = table.stator("trigger", "run", "nameless", f"--config-json={json.dumps(nameless)}", code=1)
    assert "cannot have a column" in refused.err


def test_the_scan_of_a_copy_gives_a_number_key_its_type(node: str, tmp_path: Path) -> None:
    table, key = Table(node), 10**35 + 1
    stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    table.name = conformance.create_table(table.client, "N", StreamSpecification=stream)
    table.client.put_item(TableName=table.name, Item={"pk": {"N": str(key)}})
    with table.trigger(tmp_path / "run", {"Files": {"Url": tmp_path.as_uri(), "Format": "PARQUET"}}):
        await_copies(tmp_path / table.name, 1)
    assert select(tmp_path / table.name / "duckdb.sql", table, "pk") == [(key,)]


def test_a_dataset_file_that_another_worker_replaces_is_not_called_damaged(node: str, tmp_path: Path) -> None:
    table, target = orders(node), {"Files": {"Url": tmp_path.as_uri(), "Format": "PARQUET"}}
    file, new = tmp_path / table.name / "dataset.json", tmp_path / "new.json"
    with table.trigger(tmp_path / "run", target, BatchSize=1) as worker, ThreadPoolExecutor() as pool:
        worker.wait_for_delivery(21)
        text, delivered = file.read_text(), pool.submit(worker.wait_for_delivery, 61)
        for version in range(40):
            pool.submit(table.put, f"new {version}", version)
        for padding in itertools.takewhile(lambda _: not delivered.done(), itertools.cycle(["", " " * 9])):
            new.write_text(padding + text)
            new.replace(file)
        delivered.result()
    assert "damaged" not in (tmp_path / "run/log").read_text()


@pytest.mark.long
def test_a_query_sees_a_whole_copy_while_the_next_becomes_complete(node: str, tmp_path: Path) -> None:
    table, target = orders(node), {"Files": {"Url": tmp_path.as_uri(), "Format": "PARQUET"}}
    folder = tmp_path / table.name
    with table.trigger(tmp_path / "run", target, StartingPosition="LATEST") as worker:
        await_copies(folder, 1)
        now = datetime.datetime.now(datetime.timezone.utc)
        table.stator("trigger", "replay", worker.name, "--from", now.isoformat())
        await_copies(folder, 2)
    old, _ = sorted(folder.glob("data/*-items-*"))
    newest = [max(folder.glob(f"data/*-{kind}*")) for kind in ("items", "complete")]
    # More files give the engine more to do between its listings of the folder.
    for number in range(100):
        os.link(old, old.with_stem(f"{old.stem}{number}"))

    def complete_after(seconds: float) -> None:
        time.sleep(seconds)
        for file in newest:
            (tmp_path / file.name).rename(file)

    with duckdb.connect() as sql, ThreadPoolExecutor() as pool:
        sql.execute((folder / "duckdb.sql").read_text())
        query, began = f"SELECT count(*) FROM {table.name.replace('-', '_')}", time.monotonic()
        sql.execute(query)
        duration = time.monotonic() - began
        for step in range(30):
            for file in newest:
                file.rename(tmp_path / file.name)
            completed = pool.submit(complete_after, duration * step / 30)
            assert sql.execute(query).fetchall() == [(21,)]
            completed.result()


@pytest.mark.long
def test_a_copy_that_retires_its_files_stays_exact(node: str, tmp_path: Path) -> None:
    table, target = orders(node), {"Files": {"Url": tmp_path.as_uri(), "Format": "PARQUET", "RetireAfterSeconds": 1}}
    folder, completed = tmp_path / table.name, set[str]()

    def has_retired(count: int) -> bool:
        names = [file.name for file in folder.glob("data/2*.parquet")]
        ids = {name.split("-")[0] for name in names}
        completed.update(name.split("-")[0] for name in names if "complete" in name)
        return len(completed - ids) >= count

    with contextlib.ExitStack() as workers:
        with writing(table, 1):
            with table.trigger(tmp_path / "run", target, StartingPosition="LATEST") as first:
                await_copies(folder, 1)
                (folder / "data/notes.txt").write_text("mine")
                eventually(lambda: has_retired(1) and len({it.name[:16] for it in folder.glob("data/2*")}) == 2, 300)
                first.process.kill()
            workers.enter_context(table.trigger(folder / "run", target, StartingPosition="LATEST"))
            eventually(lambda: has_retired(2), 300)
        expected = sorted((key, int(it["version"]["N"])) for key, it in items_of(table).items())

        def is_equal() -> bool:
            # A file may be deleted between DuckDB's listing and its read.
            with contextlib.suppress(duckdb.IOException):
                return select(folder / "duckdb.sql", table, "pk, version", " ORDER BY pk") == expected
            return False

        eventually(is_equal)
    assert (folder / "data/notes.txt").exists()


@pytest.mark.long
@pytest.mark.parametrize("lost", ["items", "changes"])
def test_lost_files_are_reported_and_a_replay_repairs_the_view(node: str, tmp_path: Path, lost: str) -> None:
    table, target = orders(node), {"Files": {"Url": tmp_path.as_uri(), "Format": "PARQUET"}}
    folder = tmp_path / table.name
    with table.trigger(tmp_path / "run", target, StartingPosition="LATEST") as worker:
        await_copies(folder, 1)
        with writing(table, 1):
            worker.wait_for_delivery(1)
        await_equal(folder, table, "new_1")
        for file in folder.glob(f"data/*-{lost}-*"):
            file.unlink()
        table.delete("order 1")
        worker.wait_for_error("the store has lost")
        with writing(table, 2):
            table.stator(
                "trigger", "replay", worker.name, "--from", datetime.datetime.now(datetime.timezone.utc).isoformat()
            )
            await_copies(folder, 2)
        await_equal(folder, table, "new_2")


@pytest.mark.long
def test_a_table_that_returns_with_another_key_gets_a_new_copy(node: str, tmp_path: Path) -> None:
    table, target = orders(node), {"Files": {"Url": tmp_path.as_uri(), "Format": "PARQUET"}}
    folder, db = tmp_path / table.name, table.client
    with table.trigger(tmp_path / "run", target, StartingPosition="LATEST") as worker:
        await_copies(folder, 1)
        # A worker that sees the new table before the replay ends with an error.
        worker.process.send_signal(signal.SIGSTOP)
        db.delete_table(TableName=table.name)
        eventually(lambda: table.name not in db.list_tables()["TableNames"])
        keys = (("pk", "HASH", "S"), ("version", "RANGE", "N"))
        described = db.create_table(
            TableName=table.name,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": name, "KeyType": role} for name, role, _ in keys],
            AttributeDefinitions=[{"AttributeName": name, "AttributeType": kind} for name, _, kind in keys],
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        )["TableDescription"]
        db.get_waiter("table_exists").wait(TableName=table.name, WaiterConfig={"Delay": 1})
        table.stator("trigger", "replay", worker.name, "--from=TRIM_HORIZON")
        worker.process.send_signal(signal.SIGCONT)
        await_copies(folder, 2)
        table.put("a", 1)
        table.put("a", 2)
        eventually(lambda: select(folder / "duckdb.sql", table, "pk", " WHERE pk = 'a' AND version = 2"))
        assert select(folder / "duckdb.sql", table, "pk, version", " ORDER BY 2") == [("a", 1), ("a", 2)]
    assert len(list(folder.glob("data/*-complete.parquet"))) == 2, "no copy mixes the old stream and the new table"
    assert json.loads((folder / "dataset.json").read_text())["owner"]["tableId"] == described["TableId"]


@contextlib.contextmanager
def lake(folder: Path) -> Iterator[tuple[str, str]]:
    """Serves `folder/objects/lake` as the bucket `lake`. Gives the endpoint, and the folder with its key."""
    (port,) = free_ports(1)
    key = secret(folder / "key", {"AWS_ACCESS_KEY_ID": "lake", "AWS_SECRET_ACCESS_KEY": "secret-of-the-lake"})
    (folder / "objects/lake").mkdir(parents=True)
    server = [os.environ["STATOR_S3_SERVER"], str(folder / "objects"), f"--port={port}"]
    server += ["--access-key-id=lake", "--secret-access-key=secret-of-the-lake"]
    with started(server, folder / "s3.log", port=port):
        yield f"http://127.0.0.1:{port}", key


@pytest.mark.long
def test_a_bucket_loses_only_the_files_of_earlier_copies(node: str, tmp_path: Path) -> None:
    table = orders(node)
    folder = tmp_path / "objects/lake/copies" / table.name
    with lake(tmp_path) as (endpoint, key):
        files = {"Url": "s3://lake/copies", "Endpoint": endpoint, "CredentialsDir": key, "Format": "PARQUET"}
        with table.trigger(tmp_path / "run", {"Files": files | {"RetireAfterSeconds": 5}}) as worker:
            worker.wait_for_delivery(21)
            await_copies(folder, 1)
            worker.process.send_signal(signal.SIGSTOP)
            table.stator(
                "trigger", "replay", worker.name, "--from", datetime.datetime.now(datetime.timezone.utc).isoformat()
            )
            (complete,) = folder.glob("data/*-complete.parquet")
            old = complete.name.partition("-")[0]
            foreign = [folder / "data" / name for name in ("notes.txt", f"{old}-mine.parquet", f"kept/{complete.name}")]
            foreign[-1].parent.mkdir()
            # More than one page of a listing.
            for file in [*foreign, *(folder / f"data/{old}-changes-{number}.parquet" for number in range(1100))]:
                file.write_bytes(complete.read_bytes())
            worker.process.send_signal(signal.SIGCONT)

            def is_retired() -> bool:
                table.put("order 1", 1, last={"S": str(time.time())})
                time.sleep(0.5)
                return list(folder.glob(f"data/{old}-*")) == foreign[1:2]

            def has_last_write() -> bool:
                files = folder.glob("data/*-changes-*.parquet")
                rows = (row for file in files for row in pyarrow.parquet.read_table(file).to_pylist())
                last = items_of(table)["order 1"]["last"]["S"]
                return any(row.get("last") == last for row in rows)

            eventually(is_retired)
            eventually(has_last_write)
            assert all(file.exists() for file in foreign)
            assert "cannot be deleted" not in (tmp_path / "run/log").read_text()
    # DuckDB would download an extension to read S3.
    script = folder / "duckdb.sql"
    script.write_text(script.read_text().replace("s3://", f"{tmp_path}/objects/"))
    await_equal(folder, table, "last")


def test_an_export_finds_a_missing_bucket_before_it_reads(node: str, tmp_path: Path) -> None:
    table = orders(node)
    with lake(tmp_path) as (endpoint, key):
        export = ["export", table.name, "--format=parquet", f"--store-credentials={key}"]
        export += [f"--store-endpoint={endpoint}", "--out"]
        (said,) = table.stator(*export, "s3://typo/orders", code=1).err.splitlines()
        assert "NoSuchBucket" in said
        table.stator(*export, "s3://lake/orders")
        assert "choose an empty folder" in table.stator(*export, "s3://lake/orders", code=1).err


def fill(table: Table, megabytes: range) -> None:
    for number in megabytes:
        for part in range(4):
            table.put(f"large {number} {part}", 0, text={"S": os.urandom(125_000).hex()})


@pytest.mark.long
def test_a_copy_resumes_after_a_kill_while_shards_close(tmp_path: Path) -> None:
    with dev_node(tmp_path / "node", "--stream-shard-seconds=3") as node:
        table, target = orders(node), {"Files": {"Url": tmp_path.as_uri(), "Format": "PARQUET"}}
        folder = tmp_path / table.name
        fill(table, range(60))
        with contextlib.ExitStack() as workers:
            with writing(table, 1):
                with table.trigger(tmp_path / "run", target, StartingPosition="LATEST") as first:
                    eventually(lambda: len(list(folder.glob("data/*-items-*.parquet"))) >= 2)
                    first.process.kill()
                assert select(folder / "duckdb.sql", table, "pk") == [], "the view shows no part of a copy"
                workers.enter_context(table.trigger(folder / "run", target, StartingPosition="LATEST"))
                await_copies(folder, 1)
            await_equal(folder, table, "new_1")
        [(repeated,)] = select(
            folder / "duckdb.sql",
            table,
            "count(*) - count(DISTINCT pk)",
            "_history WHERE _event = 'COPY' AND pk LIKE 'large%'",
        )
        assert repeated < 50


@pytest.mark.long
@pytest.mark.parametrize("kind", [{"Format": "PARQUET"}, {}], ids=["parquet", "json"])
def test_the_memory_of_a_worker_does_not_grow_with_its_shards(tmp_path: Path, kind: Json) -> None:
    with dev_node(tmp_path / "node") as node:
        table = Table(node, WarmThroughput={"WriteUnitsPerSecond": 40_000})
        streams = conformance.client_of(node, conformance.REGION, "dynamodbstreams")
        arn = table.client.describe_table(TableName=table.name)["Table"]["LatestStreamArn"]

        def open_shards() -> int:
            shards = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
            return sum("EndingSequenceNumber" not in it["SequenceNumberRange"] for it in shards)

        eventually(lambda: open_shards() >= 40, 300)
        # Most shards get less than a full batch, and the scan finds no large item.
        for number in range(300):
            table.put(str(number), 0, text={"S": "x" * 250_000})
            table.delete(str(number))
        target = {"Files": {"Url": tmp_path.as_uri(), **kind}}
        with table.trigger(tmp_path / "run", target, MaximumBatchingWindowInSeconds=20) as worker:
            samples = []

            def is_done() -> bool:
                samples.append(anonymous_megabytes(worker.process.pid))
                return worker.count("delivered") >= 600

            eventually(is_done, 300)
        print(max(samples), "MB")
        assert max(samples) < 110, "the records have 150 MB"


def anonymous_megabytes(pid: int) -> int:
    fields = Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")[2].split()
    return int(fields[0]) // 1024 if fields else 0


@pytest.mark.long
def test_the_memory_of_an_export_and_an_import_does_not_grow_with_the_table(tmp_path: Path) -> None:
    def peak_megabytes(*arguments: str) -> int:
        peak = 0
        with subprocess.Popen([*table.stator.command, *arguments], env=table.stator.environment) as process:
            while process.poll() is None:
                peak = max(peak, anonymous_megabytes(process.pid))
                time.sleep(0.02)
        assert process.returncode == 0
        print(arguments[0], peak, "MB")
        return peak

    with dev_node(tmp_path / "node") as node:
        table, file = Table(node), str(tmp_path / "large.parquet")
        fill(table, range(600))
        assert peak_megabytes("export", table.name, "-o", file) < 250
        assert pyarrow.parquet.read_metadata(file).num_rows == 2400
        assert peak_megabytes("import", table.name, file) < 250
