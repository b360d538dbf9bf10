"""The commands that change tables, items and backups, with filters and PartiQL."""

import contextlib
import json
import os
import pty
import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from botocore.client import BaseClient
from cli_support import Stator, dev_node, eventually, rows
from conftest import conformance

pytestmark = pytest.mark.extended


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


def test_a_table_is_created_changed_and_deleted(stator: Stator, api: BaseClient) -> None:
    name = "cli-lifecycle"
    assert "both the types" in stator("create-table", name, "id:N", "--index=byId=id:S", code=1).err
    stator("create-table", name, "id,n", code=2)
    indexes = ["--index=byTag=tag:B,n", "--local-index=byDay=day"]
    stator("create-table", name, "id", "n:N", *indexes, "--ttl=until", "--stream=keys-only", "--deletion-protection=on")
    details = rows(stator("tables", name).out)
    assert ["Key:", "id (S), n (N)"] in details and ["Capacity:", "on demand"] in details
    assert ["Time to live:", "until"] in details and ["Stream:", "KEYS_ONLY"] in details
    assert ["byTag", "global", "ACTIVE", "tag (B), n (N)", "ALL", "0"] in details
    assert ["byDay", "local", "ACTIVE", "id (S), day (S)", "ALL", "0"] in details
    assert "protected" in stator("delete-table", name, "--yes", code=1).err
    assert (
        "already has" in stator("update-table", name, "--ttl=until", "--stream=keys-only", "--capacity=on-demand").err
    )

    stator("update-table", name, code=2)
    stator("update-table", name, "--capacity=7,3", "--stream=off", "--ttl=off", "--deletion-protection=off")
    stator("update-table", name, "--delete-index=byTag", "--index=x=n", code=2)
    stator("update-table", name, "--delete-index=byTag", "--index=byTag=tag:S")
    stator("update-table", name, "--delete-index=byTag", "--index=byNumber=n")
    details = rows(stator("tables", name).out)
    assert ["Capacity:", "7 RCU, 3 WCU"] in details
    assert ["Stream:", "off"] in details and ["Time to live:", "off"] in details
    assert [row for row in details if "global" in row] == [["byNumber", "global", "ACTIVE", "n (N)", "ALL", "0"]]

    assert "--yes" in stator("delete-table", name, given=b"y\n", code=1).err
    for answer, code in [(b"\n", 1), (b"y\n", 0)]:
        ours, theirs = pty.openpty()
        os.write(ours, answer)
        assert "[y/N]" in stator("delete-table", name, given=None, stdin=theirs, code=code).err
        os.close(ours)
        os.close(theirs)
    with pytest.raises(api.exceptions.ResourceNotFoundException):
        api.describe_table(TableName=name)


def test_an_item_is_updated_and_deleted(stator: Stator, table: str) -> None:
    stator("update", table, "a", "--set=status=open", code=3)
    stator("update", table, "a", "--set=status=open", "--if", "n = 1 OR attribute_not_exists(n)", code=3)
    stator("update", table, "a", "--set=status=open", "--set=note=x", "--upsert")
    change = ["update", table, "a", "--set=a.b:=[1]", "--add=count=-2", "--remove=note"]
    assert "meets the condition" in stator(*change, "--if", "status = 'paid'", code=3).err
    assert stator.json(*change, "--if", "(status = 'open')") == {"pk": "a", "status": "open", "a.b": [1], "count": -2}
    assert "ambiguous" in stator("delete", table, "a", "--if", "status <> open", code=1).err
    stator("delete", table, "a", "--if", "count > 0", code=3)
    stator("delete", table, '{"pk": "a"}', "--if", "`a.b`[0] = 1")
    stator("delete", table, "a", code=3)


def test_filters_counts_and_statements_cover_all_pages(stator: Stator, api: BaseClient, table: str) -> None:
    for n in range(5):
        api.put_item(TableName=table, Item={"pk": {"S": f"k{n}"}, "n": {"N": str(n)}, "v": {"S": "x" * 390_000}})
    scan = ["scan", table, "--consistent", "--filter", "n BETWEEN 1 AND 4 AND begins_with(pk, 'k')"]
    assert sorted(stator.lines(*scan, "--attributes=n"), key=str) == [{"n": n} for n in range(1, 5)]
    assert stator(*scan, "--count").out == "4\n"
    assert stator(*scan, "--attributes=n", "--limit=3").err.startswith("3 items, and there are more")
    assert [stator("query", table, "k1", "--count", f"--filter=n = {n}").out for n in (1, 2)] == ["1\n", "0\n"]
    select = ["sql", f'SELECT n, pk FROM "{table}" WHERE n > ?', "-p", "-1", "--consistent"]
    assert len(stator.lines(*select)) == 5
    assert rows(stator(*select).out)[0] == ["pk", "n"]


def test_statements_write_alone_or_as_a_transaction(stator: Stator, table: str) -> None:
    a, b, c = (f"INSERT INTO \"{table}\" VALUE {{'pk': '{key}'}}" for key in "abc")
    assert stator("sql", a).err == "1 statement executed\n"
    assert "TransactionCanceled" in stator("sql", b, a, code=1).err
    stator("sql", b, c)
    update = ["sql", f'UPDATE "{table}" SET n = 1 WHERE pk = ? RETURNING ALL NEW *', "-p"]
    assert stator.json(*update, '"b"') == {"pk": "b", "n": 1}
    stator(*update, '"missing"', code=3)
    reads = [f"SELECT * FROM \"{table}\" WHERE pk = '{key}'" for key in "ac"]
    assert stator.lines("sql", *reads) == [{"pk": "a"}, {"pk": "c"}]
    assert "ValidationException" in stator("sql", "SELEC x", code=1).err


@contextlib.contextmanager
def failing_service(errors: list[tuple[int, str]]) -> Iterator[str]:
    """Answers each request with the first of `errors`, and removes it."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["content-length"]))
            status, code = errors.pop(0)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps({"__type": code}).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_a_write_is_repeated_only_if_it_had_no_effect() -> None:
    errors = [(400, "ThrottlingException"), (500, "InternalServerError"), (400, "ValidationException")]
    with failing_service(errors) as url:
        said = Stator("--endpoint", url)("sql", "UPDATE orders SET n = n + 1 WHERE pk = 'a'", code=1).err
    assert "it is unknown whether" in said and len(errors) == 1


def test_a_table_is_backed_up_and_restored(tmp_path: Path) -> None:
    with dev_node(tmp_path / "node", "--archive-seconds=1") as url:
        stator = Stator("--endpoint", url, "--region", "berlin-1")
        assert stator("tables").err == "there are no tables in the Region berlin-1\n"
        stator("create-table", "orders", "id")
        stator("put", "orders", "id=a")
        stator("update-table", "orders", "--pitr=on")
        window = eventually(lambda: re.search(r"recovery: +from (\S+) to", stator("tables", "orders").out))
        first = stator("backup", "orders", "daily").out.strip()
        stator("put", "orders", "id=b")
        stator("backup", "orders", "daily")
        assert [row[:3] for row in rows(stator("backups").out)[1:]] == [["daily", "orders", "AVAILABLE"]] * 2
        assert first in stator("delete-backup", "daily", "--yes", code=1).err
        assert "--yes" in stator("delete-backup", first, code=1).err
        stator("delete-backup", first, "--yes")
        stator("restore", "copy", "--backup=daily")
        assert stator("scan", "copy", "--count").out == "2\n"
        assert "InvalidRestoreTime" in stator("restore", "then", "--from=orders", "--at=2020-01-01T00:00Z", code=1).err
        assert f"as of {window[1]}" in stator("restore", "then", "--from=orders", "--at", window[1]).err
        stator("get", "then", "a")
        stator("restore", "latest", "--from=orders", "--no-wait")
        stator("backup", "copy", "--no-wait")
        (backup,) = stator.json("backups", "copy")
        assert re.fullmatch(r"copy-\d{8}T\d{6}Z", backup["BackupName"])
