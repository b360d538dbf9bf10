"""Compares SearchVectors on one node with pgvector's exact scan and its HNSW index: `cargo xtask bench vectors`.

One client sends one search at a time, as text, and gets the keys of the best ten by cosine distance.
"""

import argparse
import contextlib
import json
import os
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from http.client import HTTPResponse
from pathlib import Path
from typing import Any

import numpy as np
import psycopg
from embeddings import Vectors, normalized, real_vectors
from regions import HOST, Region, until, unused_ports
from scale_support import Load, cluster, slowly

QUERIES, BEST = 200, 10
# The length of the random vector that is added to a real one of length 1.
NOISE = 0.5
Search = Callable[[list[str]], list[int]]


def data_set(real: Vectors, count: int) -> tuple[Vectors, Vectors]:
    """Returns the stored vectors, and queries that are real and are not among them."""
    chance = np.random.default_rng(1)
    queries, stored = np.split(chance.permutation(real), [QUERIES])
    copies = stored[np.arange(max(0, count - len(stored))) % len(stored)]
    noisy = normalized(copies + NOISE * normalized(chance.standard_normal(copies.shape, dtype=np.float32)))
    print(f"{count} vectors, of which {len(noisy)} are real ones with Gaussian noise of length {NOISE}")
    return np.concatenate([stored, noisy])[:count], queries


def texts(vector: Vectors) -> list[str]:
    return [f"{number:.7g}" for number in vector.tolist()]


def load_stator(region: Region, vectors: Vectors) -> Search:
    connection: socket.socket | None = None
    last_use = 0.0

    def call(operation: str, **members: object) -> Any:
        nonlocal connection, last_use
        # The node closes an idle connection.
        if connection is None or time.monotonic() - last_use > 5:
            connection = socket.create_connection((HOST, region.ports[0]["api"]), 60)
        connection.sendall(Load(region, [0]).signed(operation, members))
        with HTTPResponse(connection) as answer:
            answer.begin()
            assert answer.status == 200, answer.read()
            last_use = time.monotonic()
            return json.load(answer)

    def search(query: list[str]) -> list[int]:
        asked = {"TableName": "docs", "IndexName": "similar", "SearchVector": [{"N": it} for it in query], "TopK": BEST}
        return [int(it["Item"]["pk"]["S"]) for it in call("SearchVectors", **asked)["SearchResults"]]

    index = {"IndexName": "similar", "VectorAttribute": {"AttributeName": "v"}, "Dimensions": vectors.shape[1]}
    index |= {"DistanceFunction": "COSINE", "Projection": {"ProjectionType": "KEYS_ONLY"}}
    region.create_table("docs", VectorIndexes=[index])
    for first in range(0, len(vectors), 25):
        batch = enumerate(vectors[first : first + 25], first)
        items = ({"pk": {"S": str(at)}, "v": {"L": [{"N": it} for it in texts(vector)]}} for at, vector in batch)
        left = {"docs": [{"PutRequest": {"Item": item}} for item in items]}
        while left:
            left = call("BatchWriteItem", RequestItems=left)["UnprocessedItems"]
    slowly(lambda: all(at in search(texts(vectors[at])) for at in range(len(vectors))[-25:]), 3600)
    return search


@contextlib.contextmanager
def postgres(port: int) -> Iterator[psycopg.Connection]:
    """Installs PostgreSQL in a temporary folder. It refuses to run as root, and others may not reach root's cache."""
    user = "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder:
        programs = Path(folder, "programs/bin")
        create = ["micromamba", "create", "--yes", "--quiet", "--override-channels", "--channel=conda-forge"]
        subprocess.run([*create, f"--prefix={programs.parent}", "pgvector=0.8.1", "postgresql=18"], check=True)
        if user:
            shutil.chown(folder, user)

        def run(program: str, *arguments: str) -> None:
            command = [str(programs / program), "-D", "data", *arguments]
            subprocess.run(command, cwd=folder, user=user, check=True, stdout=subprocess.DEVNULL)

        run("initdb", "--username=postgres", "--auth=trust")
        run("pg_ctl", "start", "-o", f"-p {port} -h '' -k {folder} -c shared_buffers=2GB -c maintenance_work_mem=2GB")
        try:
            with psycopg.connect(host=folder, port=port, user="postgres", autocommit=True) as connection:
                yield connection
        finally:
            run("pg_ctl", "stop", "--mode=immediate")


def load_postgres(sql: psycopg.Connection, table: str, vectors: Vectors) -> Search:
    sql.execute("CREATE EXTENSION IF NOT EXISTS vector")
    sql.execute(f"CREATE TABLE {table} (id int, v vector({vectors.shape[1]}) STORAGE PLAIN)")
    with sql.cursor().copy(f"COPY {table} FROM STDIN") as copy:
        for at, vector in enumerate(vectors):
            copy.write_row((at, f"[{','.join(texts(vector))}]"))
    if table == "hnsw":
        sql.execute("CREATE INDEX ON hnsw USING hnsw (v vector_cosine_ops)")
    sql.execute(f"VACUUM ANALYZE {table}")
    sql.execute("CHECKPOINT")
    statement = f"SELECT id FROM {table} ORDER BY v <=> %s::vector LIMIT {BEST}"
    return lambda query: [at for (at,) in sql.execute(statement, [f"[{','.join(query)}]"])]


def compare(searches: dict[str, Search], vectors: Vectors, queries: Vectors, rounds: int) -> None:
    truths = [set(np.argpartition(-(vectors @ query), BEST)[:BEST].tolist()) for query in queries]
    samples: dict[str, list[tuple[float, float]]] = {name: [] for name in searches}
    for name, search in list(searches.items()) * rounds:
        search(texts(vectors[0]))
        for query, truth in zip(map(texts, queries), truths, strict=True):
            began, found = time.perf_counter(), search(query)
            samples[name].append((1000 * (time.perf_counter() - began), len(truth.intersection(found)) / BEST))
    print("| | recall | median, ms | p99, ms |\n| --- | --- | --- | --- |")
    for name, taken in samples.items():
        times, recall = statistics.quantiles([it[0] for it in taken], n=100), statistics.mean(it[1] for it in taken)
        print(f"| {name} | {recall:.3f} | {times[49]:.1f} | {times[98]:.1f} |")


def main() -> None:
    flags = argparse.ArgumentParser(description=__doc__)
    flags.add_argument("--embeddings", type=Path, required=True, help="the file that caches them")
    flags.add_argument("--vectors", type=int, default=100_000)
    flags.add_argument("--rounds", type=int, default=3)
    options, ports = flags.parse_args(), unused_ports(21000)
    vectors, queries = data_set(real_vectors(options.embeddings), options.vectors)
    with (
        tempfile.TemporaryDirectory() as folder,
        cluster(Path(folder, "node"), ports, 1) as region,
        postgres(next(ports)) as sql,
    ):
        began, searches = time.monotonic(), {"Stator": load_stator(region, vectors)}
        print(f"Stator was loaded in {time.monotonic() - began:.0f} s")
        searches |= {f"pgvector, {table}": load_postgres(sql, table, vectors) for table in ("exact", "hnsw")}
        region.kill(0)
        region.start(0)
        until(region.is_ready)
        began, _ = time.monotonic(), searches["Stator"](texts(queries[0]))
        print(f"the first search after a restart took {time.monotonic() - began:.1f} s")
        compare(searches, vectors, queries, options.rounds)


if __name__ == "__main__":
    main()
