"""`stator import` stores what pyarrow reads in the files of pyarrow, pandas, polars and DuckDB, or names the column."""

import datetime
import gzip
import json
import os
import random
import threading
import uuid
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
import pandas
import polars
import pyarrow as pa
import pyarrow.dataset
import pyarrow.parquet as pq
import pytest
from target_support import Json, Table
from test_parquet import items_of

pytestmark = pytest.mark.extended

NOON = datetime.datetime(2026, 3, 1, 12)
A_TENTH_LATER = NOON.replace(microsecond=100_000)
PLACES = {"ms": "milliseconds", "us": "microseconds"}
LEAVES: dict[pa.DataType, Callable[[random.Random], object]] = {
    pa.bool_(): lambda it: it.random() < 0.5,
    pa.int8(): lambda it: it.randint(-128, 127),
    pa.int64(): lambda it: it.randint(-(2**63), 2**63 - 1),
    pa.uint32(): lambda it: it.randrange(2**32),
    pa.uint64(): lambda it: it.randrange(2**64),
    pa.float64(): lambda it: float(f"{it.randint(-(10**14), 10**14)}e{it.randint(-30, 30)}"),
    pa.decimal128(7, 2): lambda it: Decimal(f"{it.randint(-(10**6), 10**6)}e-2"),
    pa.decimal128(38, 9): lambda it: Decimal(f"{it.randint(-(10**37), 10**37)}e-9"),
    pa.string(): lambda it: it.choice(["", "007", "Köln\n", "[1]", "😀"]),
    pa.binary(): lambda it: it.randbytes(it.randrange(4)),
    pa.date32(): lambda it: datetime.date.fromordinal(it.randint(1, datetime.date.max.toordinal())),
    pa.time64("us"): lambda it: datetime.time(it.randrange(24), 0, 59, it.choice([0, 100_000, 123_456])),
    pa.timestamp("ms"): lambda it: NOON + datetime.timedelta(milliseconds=it.choice([0, 100, 123])),
    pa.timestamp("us", "UTC"): lambda it: NOON - datetime.timedelta(it.randrange(40_000), 0, it.choice([0, 120, 999])),
    pa.duration("us"): lambda it: datetime.timedelta(seconds=it.randint(-200_000, 200_000) / 4),
}


def random_type(chance: random.Random, leaves: list[pa.DataType], depth: int) -> pa.DataType:
    match chance.randrange(3) if depth else None:
        case 0:
            return pa.list_(random_type(chance, leaves, depth - 1))
        case 1:
            return pa.struct({name: random_type(chance, leaves, chance.randrange(depth)) for name in "ab"})
        case 2:
            return pa.map_(pa.string(), random_type(chance, leaves, depth - 1))
    return chance.choice(leaves)


def random_value(chance: random.Random, kind: pa.DataType) -> object:
    if chance.random() < 0.15:
        return None
    if pa.types.is_map(kind):
        return [(key, random_value(chance, kind.item_type)) for key in "xy"[: chance.randrange(3)]]
    if pa.types.is_list(kind):
        return [random_value(chance, kind.value_type) for _ in range(chance.randrange(4))]
    if pa.types.is_struct(kind):
        return {field.name: random_value(chance, field.type) for field in kind}
    return LEAVES[kind](chance)


def random_table(seed: str, leaves: list[pa.DataType]) -> pa.Table:
    """Has more rows than the reader decodes at once."""
    chance, rows = random.Random(seed), range(150)
    kinds = [*leaves, *(random_type(chance, leaves, 3) for _ in range(8))]
    columns = {f"c{at}": pa.array([random_value(chance, it) for _ in rows], it) for at, it in enumerate(kinds)}
    return pa.table({"pk": [str(row) for row in rows], **columns})


def meant(value: Any, kind: pa.DataType) -> object:
    """Returns what the manual promises for a value that pyarrow has read."""
    if value is None or isinstance(value, bool | str | bytes):
        return value
    if pa.types.is_map(kind):
        return {key: meant(it, kind.item_type) for key, it in value}
    if isinstance(value, list):
        return [meant(it, kind.value_type) for it in value]
    if isinstance(value, dict):
        return {field.name: meant(value[field.name], field.type) for field in kind}
    if isinstance(value, datetime.timedelta):
        return f"{'-' if value.days < 0 else ''}PT{abs(value).total_seconds():.12g}S"
    if isinstance(value, datetime.datetime | datetime.time):
        text = value.replace(tzinfo=None).isoformat(timespec=PLACES.get(kind.unit, "microseconds"))
        return text + "000" * (kind.unit == "ns") + "Z" * bool(value.tzinfo)
    return value.isoformat() if isinstance(value, datetime.date) else Decimal(str(value))


def plain(value: Json) -> object:
    ((kind, content),) = value.items()
    match kind:
        case "M":
            return {name: plain(it) for name, it in content.items()}
        case "L":
            return [plain(it) for it in content]
        case "N":
            return Decimal(content)
    return None if kind == "NULL" else content


def stored(table: Table) -> dict[str, Any]:
    return {key: plain({"M": item}) for key, item in items_of(table).items()}


def imported(node: str, file: Path, *flags: str) -> tuple[dict[str, Any], str]:
    table = Table(node)
    said = table.stator("import", table.name, file, *flags).err
    return stored(table), said


def with_duckdb(rows: pa.Table, file: Path) -> None:
    duckdb.from_arrow(rows).write_parquet(str(file))


WRITERS: dict[str, Callable[[pa.Table, Path], object]] = {
    "pyarrow": lambda rows, file: pq.write_table(rows, file, row_group_size=100, data_page_size=64, write_batch_size=8),
    "pyarrow-v2": lambda rows, file: pq.write_table(
        rows, file, data_page_version="2.0", use_dictionary=False, compression="lz4", store_decimal_as_integer=True
    ),
    "pandas": lambda rows, file: rows.to_pandas(types_mapper=pandas.ArrowDtype).to_parquet(file, compression="gzip"),
    "polars": lambda rows, file: polars.DataFrame(rows).write_parquet(file, compression="lz4"),
    "duckdb": with_duckdb,
}


@pytest.mark.parametrize("writer", WRITERS)
def test_generated_columns_arrive_as_pyarrow_reads_them(node: str, tmp_path: Path, writer: str) -> None:
    # DuckDB writes a duration as INTERVAL, which is refused.
    leaves = [it for it in LEAVES if writer != "duckdb" or not pa.types.is_duration(it)]
    WRITERS[writer](random_table(writer, leaves), file := tmp_path / "rows.parquet")
    read, (items, _) = pq.read_table(file), imported(node, file)
    assert len(items) == read.num_rows
    for row in read.to_pylist():
        expected = {it.name: meant(row[it.name], it.type) for it in read.schema if row[it.name] is not None}
        assert items[row["pk"]] == expected


def test_timestamps_in_keys_sort_by_time_and_keep_their_microseconds(node: str, tmp_path: Path) -> None:
    file, times = tmp_path / "a.parquet", [NOON.replace(microsecond=it) for it in (0, 100_000, 123_111, 123_222)]
    pq.write_table(pa.table({"pk": [*times, datetime.datetime.max]}), file, use_deprecated_int96_timestamps=True)
    fixed = [f"{it.isoformat(timespec='microseconds')}Z" for it in [*times, datetime.datetime.max]]
    assert sorted(imported(node, file)[0]) == fixed

    table = Table(node)
    assert "5 rows written" in table.stator("import", table.name, file, "--timestamps=short").err
    short = {f"2026-03-01T12:00:00{it}Z" for it in ("", ".1", ".123")} | {"9999-12-31T23:59:59.999Z"}
    assert "--timestamps short" in table.stator("import", table.name, file, code=1).err
    assert set(items_of(table)) == short
    table.stator("import", table.name, file, "--timestamps=fixed")
    assert set(items_of(table)) == short | set(fixed)

    other = Table(node)
    other.put("something else", 1)
    other.stator("import", other.name, file)
    assert set(items_of(other)) == {"something else", *fixed}
    nanos = pa.table({"pk": pa.array([1_000, 1_001], pa.timestamp("ns"))})
    pq.write_table(nanos, file, use_deprecated_int96_timestamps=True)
    assert sorted(imported(node, file)[0]) == [f"1970-01-01T00:00:00.00000100{it}Z" for it in "01"]


def time_file(folder: Path, unit: str, time: datetime.datetime = A_TENTH_LATER) -> Path:
    file = folder / f"{unit}.parquet"
    pq.write_table(pa.table({"pk": pa.array([time], pa.timestamp(unit, "UTC")), "unit": [unit]}), file)
    return file


@pytest.mark.parametrize(("first", "fraction"), [("ms", "100"), ("us", "100000"), ("ns", "100000000")])
def test_one_time_is_one_key_in_every_unit_and_in_a_folder_s_name(
    node: str, tmp_path: Path, first: str, fraction: str
) -> None:
    table, files = Table(node), {unit: time_file(tmp_path, unit) for unit in ("ms", "us", "ns")}
    pq.write_to_dataset(pq.read_table(files["ms"]), tmp_path / "arrow", partition_cols=["pk"])
    for source in (files[first], *files.values(), tmp_path / "arrow"):
        table.stator("import", table.name, source)
    assert list(items_of(table)) == [f"2026-03-01T12:00:00.{fraction}Z"]

    together = Table(node)
    together.stator("import", together.name, tmp_path / "arrow", files[first])
    assert list(items_of(together)) == [f"2026-03-01T12:00:00.{fraction}Z"]


def test_finer_times_stop_the_import_and_the_named_flag_doubles_no_item(node: str, tmp_path: Path) -> None:
    table, finer = Table(node), time_file(tmp_path, "ns", NOON.replace(microsecond=100_123))
    table.stator("import", table.name, time_file(tmp_path, "ms"))
    files = [time_file(tmp_path, "us"), finer]
    assert "Add --timestamps 3 " in table.stator("import", table.name, *files, code=1).err
    assert [item["unit"] for item in items_of(table).values()] == [{"S": "ms"}]
    table.stator("import", table.name, *files, "--timestamps=3")
    assert set(items_of(table)) == {"2026-03-01T12:00:00.100Z", "2026-03-01T12:00:00.100123Z"}


def test_a_folder_that_gives_no_attribute_is_named(node: str, tmp_path: Path) -> None:
    rows = pa.Table.from_pandas(pandas.DataFrame({"pk": ["a", "b"], "country": ["DE", "FR"]}))
    pyarrow.dataset.write_dataset(rows, tmp_path / "shops", format="parquet", partitioning=["country"])
    items, said = imported(node, tmp_path / "shops")
    assert items == {"a": {"pk": "a"}, "b": {"pk": "b"}}
    assert "not called NAME=VALUE gives no attribute" in said and '"country" of a pandas frame' in said


@pytest.mark.parametrize("kind", ["csv", "json", "parquet"])
def test_a_folder_s_name_means_the_same_in_every_format(node: str, tmp_path: Path, kind: str) -> None:
    folder = tmp_path / "shops"
    rows = "SELECT 'a' AS pk, 'x' AS name, '01067' AS zip, 2026 AS year, TIMESTAMP '1970-01-01 00:01:00.5' AS seen"
    duckdb.sql(f"COPY ({rows}) TO '{folder}' (FORMAT {kind}, PARTITION_BY (zip, year, seen))")
    items, said = imported(node, folder, "--types=year=N,seen=N")
    assert items == {"a": {"pk": "a", "name": "x", "zip": "01067", "year": 2026, "seen": 60.5}}
    assert "zip=N" not in said
    assert '"zip" is left out' in imported(node, next(folder.rglob(f"*.{kind}")))[1]
    duckdb.sql(f"COPY ({rows}) TO '{tmp_path / 'by-key'}' (FORMAT {kind}, PARTITION_BY pk)")
    assert list(imported(node, tmp_path / "by-key")[0]) == ["a"]


def test_a_column_of_integers_fills_a_string_key_as_in_csv(node: str, tmp_path: Path) -> None:
    pq.write_table(pa.table({"pk": [7], "zip": [1067], "n": [1]}), file := tmp_path / "a.parquet")
    assert imported(node, file, "--types=zip=S")[0] == {"7": {"pk": "7", "zip": "1067", "n": 1}}


@pytest.mark.parametrize("writer", ["pyarrow", "duckdb", "polars"])
def test_a_partitioned_folder_gives_its_columns(node: str, tmp_path: Path, writer: str) -> None:
    rows = pa.table({"pk": ["a", "b", "c"], "country": ["DE", "Côte/d'I=", None], "year": [2025, 2026, 2026]})
    folder, columns = tmp_path / "day=1" / "shops", ["country", "year"]
    folder.parent.mkdir()
    if writer == "pyarrow":
        pq.write_to_dataset(rows, folder, partition_cols=columns)
    elif writer == "duckdb":
        duckdb.from_arrow(rows).write_parquet(str(folder), partition_by=columns)
    else:
        polars.DataFrame(rows).write_parquet(folder, partition_by=columns)
    (folder / "_SUCCESS").touch()
    items, said = imported(node, folder, "--types=year=N")
    assert items == {row["pk"]: {name: it for name, it in row.items() if it} for row in rows.to_pylist()}
    assert '"day" is left out' in said
    # Polars also has the columns in its files.
    if writer != "polars":
        assert "--types year=N" in imported(node, folder)[1]
        assert '"country" is left out' in imported(node, next(folder.rglob("*.parquet")))[1]
    (folder / "_delta_log").mkdir()
    table = Table(node)
    assert "deleted or repeated rows" in table.stator("import", table.name, folder, code=1).err


def test_types_that_parquet_lacks_are_converted_or_named(node: str, tmp_path: Path) -> None:
    file, table, identifier = tmp_path / "a.parquet", Table(node), uuid.uuid4()
    polars.DataFrame({"pk": ["a"], "n": polars.Series([-2], dtype=polars.Int128)}).write_parquet(file)
    assert imported(node, file)[0]["a"]["n"] == -2
    wide = pa.array([Decimal("-2.5")], pa.decimal256(76, 38))
    half = pa.array([-1.5]).cast(pa.float16())
    pq.write_table(
        pa.table({"pk": ["a"], "wide": wide, "half": half, "id": pa.array([identifier.bytes], pa.uuid())}), file
    )
    assert imported(node, file)[0]["a"] == {"pk": "a", "wide": -2.5, "half": -1.5, "id": str(identifier)}

    months = pandas.period_range("2026-01", periods=4, freq="M")
    frame = pandas.DataFrame({"pk": list("abcd"), "month": months, "wait": pandas.Timedelta(seconds=90)})
    frame[frame.pk != "c"].to_parquet(file)
    items, said = imported(node, file)
    assert items["d"] == {"pk": "d", "month": months[3].ordinal, "wait": "PT90S"}
    assert '"month" has the type pandas.period' in said and "__index_level_0__" in said
    assert imported(node, file, "--types=wait=N")[0]["d"]["wait"] == 90

    def write_as(key: str, schema: Json, **columns: pa.Array) -> None:
        rows = pa.table({"pk": ["a"], **columns})
        with pq.ParquetWriter(file, rows.schema, store_schema=False) as writer:
            writer.write_table(rows)
            writer.add_key_value_metadata({key: json.dumps(schema)})

    spark = "org.apache.spark.sql.parquet.row.metadata"
    waits = {"name": "waits", "type": {"type": "array", "elementType": "interval day to second"}}
    fields = {"fields": [waits, {"name": "term", "type": "interval year to month"}, {"name": "v", "type": "variant"}]}
    write_as(spark, fields, waits=pa.array([[1_500_000]]), term=pa.array([14], pa.int32()))
    assert imported(node, file)[0]["a"] == {"pk": "a", "waits": ["PT1.5S"], "term": "P14M"}
    write_as(spark, fields, v=pa.array([{"value": b"\0", "metadata": b"\1"}]))
    assert '"v" has the type VARIANT' in table.stator("import", table.name, file, code=1).err
    # So fastparquet writes a duration of 36 hours.
    hours = pa.array([36 * 3_600_000_000]).cast(pa.time64("us"))
    write_as("pandas", {"columns": [{"name": "wait", "numpy_type": "timedelta64[ns]"}]}, wait=hours)
    assert imported(node, file)[0]["a"]["wait"] == "PT129600S"
    write_as("other", {}, wait=hours)
    assert "not within 24 hours" in table.stator("import", table.name, file, code=1).err
    duckdb.sql(f"COPY (SELECT 'a' AS pk, INTERVAL 1 DAY AS wait) TO '{file}'")
    assert '"wait" has intervals' in table.stator("import", table.name, file, code=1).err
    if int(duckdb.__version__.split(".")[0]) >= 2:
        duckdb.sql(f"COPY (SELECT 'a' AS pk, {{'a': 1}}::VARIANT AS v) TO '{file}'")
        assert '"v" has the type VARIANT' in table.stator("import", table.name, file, code=1).err
    assert not items_of(table)


@pytest.mark.parametrize("labels", [[2024, 2025, 2026], [9, 6, 3], [1, 2, 4]])
def test_a_named_index_of_pandas_is_an_attribute(node: str, tmp_path: Path, labels: list[int]) -> None:
    file = tmp_path / "a.parquet"
    frame = pandas.DataFrame({"pk": list("abc"), "year": labels}).set_index("year")
    if labels != [1, 2, 4]:
        # Older versions of pandas do not find the range by themselves.
        step = labels[1] - labels[0]
        frame.index = pandas.RangeIndex(labels[0], labels[-1] + step, step, name="year")
    frame.to_parquet(file, row_group_size=2)
    items, _ = imported(node, file)
    assert [items[key]["year"] for key in "abc"] == list(pandas.read_parquet(file).index)


def test_a_damaged_gzip_file_writes_no_row_and_from_a_pipe_is_not_skipped(node: str, tmp_path: Path) -> None:
    table, file = Table(node), tmp_path / "a.csv.gz"
    text = "pk,total\n" + "".join(f"{key},{1000 + key}\n" for key in range(40))
    file.write_bytes(gzip.compress(text.encode(), compresslevel=0).replace(b"7,1007", b"7,9007"))
    assert "damaged" in table.stator("import", table.name, file, code=1).err
    assert not items_of(table)
    pipe = tmp_path / "pipe.csv.gz"
    os.mkfifo(pipe)
    writer = threading.Thread(target=pipe.write_bytes, args=[file.read_bytes()], daemon=True)
    writer.start()
    said = table.stator("import", table.name, pipe, code=1).err
    assert "--skip-rows" not in said and ("may have wrong values" in said) == bool(items_of(table))


@pytest.mark.parametrize("program", ["pandas", "polars"])
def test_an_export_that_was_saved_again_turns_no_map_into_text(node: str, tmp_path: Path, program: str) -> None:
    table, old, new = Table(node), tmp_path / "old.parquet", tmp_path / "new.parquet"
    table.put("a", 1, address={"M": {"city": {"S": "Lyon"}}}, tags={"SS": ["x"]}, zip={"S": "12345"})
    before = items_of(table)
    table.stator("export", table.name, "-o", old)
    if program == "pandas":
        pandas.read_parquet(old).to_parquet(new)
    else:
        polars.read_parquet(old).write_parquet(new)
    assert "--types address=JSON,tags=JSON," in table.stator("import", table.name, new, code=1).err
    assert "no file has" in table.stator("import", table.name, old, "--types=adress=JSON", code=1).err
    table.stator("import", table.name, new, "--types=address=JSON,tags=JSON")
    assert items_of(table) == before


def test_a_damaged_page_stops_the_import_and_the_summary_counts_the_rest(node: str, tmp_path: Path) -> None:
    table, file = Table(node), tmp_path / "a.parquet"
    rows = pa.table({"pk": list("abcde"), "text": ["x", "x", "total=1000", "x", "x"]})
    pq.write_table(rows, file, write_page_checksum=True, compression="none", write_statistics=False, row_group_size=2)
    file.write_bytes(file.read_bytes().replace(b"total=1000", b"total=9000"))
    said = table.stator("import", table.name, file, code=1).err
    assert "checksum" in said and "2 rows written, 3 rows not read" in said
    assert set(items_of(table)) == {"a", "b"}


def test_a_page_that_panics_its_decoder_gets_only_our_message(node: str, tmp_path: Path) -> None:
    table, file = Table(node), tmp_path / "a.parquet"
    rows = pa.table({"pk": list("abc")})
    pq.write_table(rows, file, compression="none", use_dictionary=False, write_statistics=False)
    whole = file.read_bytes()
    file.write_bytes(whole[:9] + b"\0" + whole[10:])
    said = table.stator("import", table.name, file, "--dry-run", code=1).err
    assert "cannot be decoded" in said and "panicked" not in said


def test_nan_and_a_ttl_that_is_no_number_are_named_with_their_flags(node: str, tmp_path: Path) -> None:
    table, file = Table(node), tmp_path / "a.parquet"
    ttl = {"Enabled": True, "AttributeName": "ends"}
    table.client.update_time_to_live(TableName=table.name, TimeToLiveSpecification=ttl)
    ends = pa.array([4_000_000_000_500], pa.timestamp("ms", "UTC"))
    pq.write_table(pa.table({"pk": ["a"], "ratio": [float("nan")], "ends": ends}), file)
    assert "--nan-as-null" in table.stator("import", table.name, file, code=1).err
    assert "--types ends=N" in table.stator("import", table.name, file, "--nan-as-null", "--dry-run").err
    assert "TTL" not in table.stator("import", table.name, file, "--nan-as-null", "--types=ends=N").err
    assert stored(table) == {"a": {"pk": "a", "ends": Decimal("4000000000.5")}}


def test_a_footer_without_a_total_is_read_and_an_invalid_one_is_named(node: str, tmp_path: Path) -> None:
    table, file = Table(node), tmp_path / "a.parquet"
    pq.write_table(pa.table({"pk": list("abcdef")}), file)
    # In Thrift: the total of six rows, and the beginning of the list of one row group.
    before, total, after = file.read_bytes().partition(b"\x16\x0c\x19\x1c")
    file.write_bytes(before + total.replace(b"\x0c", b"\0") + after)
    assert pq.read_metadata(file).num_rows == 0
    assert "has no" not in table.stator("import", table.name, file).err
    assert len(items_of(table)) == 6
    file.write_bytes(before + b"\xff" * len(total) + after)
    assert "the footer of this Parquet file is invalid" in table.stator("import", table.name, file, code=1).err
