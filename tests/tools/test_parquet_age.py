"""What a query of a renewed Parquet copy costs at its worst moment. `pytest -s` shows the times.

A copy with the examples' `RetireAfterSeconds` of 300 repeats one cycle, so the first cycle stands for a month.
That is just before the older copy is deleted. STATOR_PARQUET_ITEMS sets the size of the table.
"""

import os
import random
import time
from decimal import Decimal
from pathlib import Path

import duckdb
import pytest
from cli_support import eventually
from target_support import Table
from test_parquet import await_copies

pytestmark = pytest.mark.long

ITEMS = int(os.environ.get("STATOR_PARQUET_ITEMS", "10000"))
# Four shards write a file a minute each. A renewal waits for the grace period, and for a file for each 10,000 items.
MINUTES = max(5, ITEMS // 40_000)


def measure(name: str, script: str, table: str) -> tuple[object, ...]:
    """Returns the answer of the query. Prints the least processor time of five sessions, and of the query alone."""
    sessions, queries = [], []
    for _ in range(5):
        began = time.process_time()
        with duckdb.connect(config={"autoinstall_known_extensions": "false"}) as sql:
            sql.execute(script)
            declared = time.process_time()
            (answer,) = sql.execute(f"SELECT count(*), sum(total) FROM {table.replace('-', '_')}").fetchall()
            queries.append(time.process_time() - declared)
        sessions.append(time.process_time() - began)
    print(f"{name}: {min(sessions) * 1000:.0f} ms for the session, {min(queries) * 1000:.1f} ms for the query")
    return tuple(answer)


def test_a_copy_is_exact_when_it_has_most_files(node: str, tmp_path: Path) -> None:
    table, chance = Table(node), random.Random(1)
    totals = {str(key): Decimal(chance.randrange(10_000)) / 100 for key in range(ITEMS)}
    (tmp_path / "items.csv").write_text("pk,total\n" + "".join(f"{key},{it}\n" for key, it in totals.items()))
    table.stator("import", table.name, tmp_path / "items.csv", "--types=total=N")
    folder, peak, changes = tmp_path / table.name, tmp_path / "peak", 0
    peak.mkdir()

    def change(count: int) -> None:
        nonlocal changes
        for key in map(str, chance.sample(range(ITEMS), count)):
            totals[key] += 1
            table.put(key, 1, total={"N": str(totals[key])})
        worker.wait_for_delivery(changes := changes + count)
        # The links keep the files that the trigger retires.
        for file in folder.glob("data/*.parquet"):
            if not (peak / file.name).exists():
                os.link(file, peak / file.name)

    def has_renewed() -> bool:
        time.sleep(10)
        change(1)
        return len(list(peak.glob("*-complete.parquet"))) == 2

    files = {"Url": tmp_path.as_uri(), "Format": "PARQUET", "RetireAfterSeconds": 30}
    settings = {"StartingPosition": "LATEST", "MaximumBatchingWindowInSeconds": 2}
    with table.trigger(tmp_path / "run", {"Files": files}, **settings) as worker:
        await_copies(folder, 1)
        eventually(lambda: (folder / "duckdb.sql").exists())
        measure("a new copy", (folder / "duckdb.sql").read_text(), table.name)
        for _ in range(MINUTES):
            change(60)
        eventually(has_renewed, 900)
        for _ in range(5):
            change(60)
    table.stator("export", table.name, "-o", tmp_path / "fresh.parquet")
    fresh = measure("a fresh export", (tmp_path / "fresh.duckdb.sql").read_text(), table.name)
    script = (folder / "duckdb.sql").read_text().replace(f"{folder}/data", str(peak))
    oldest = measure(f"two copies in {len(list(peak.iterdir()))} files", script, table.name)
    assert fresh == oldest == (ITEMS, sum(totals.values()))
