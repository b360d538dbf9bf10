"""`stator history`, `stator undo`, and `update` and `delete` of many items."""

import datetime
import gzip
import json
import pathlib
import random
import subprocess
import sys
import threading
import time
import urllib.parse
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import regions_support
from access_support import Caller, Json, allow
from botocore.exceptions import ClientError
from cli_support import DEADLINE_SECONDS, Stator, dev_node, eventually, wait_for_window
from conftest import conformance
from figures_support import admin_of, api_of, ask, kill, restart
from harness import files_in
from regions import Region
from regions_support import TABLE

pytestmark = pytest.mark.extended
regions = regions_support.regions

RUINED = "(new.total = 0 AND old.total <> 0) OR attribute_not_exists(new)"


class Orders:
    """A table with point-in-time recovery, and the commands on it."""

    def __init__(self, caller: Caller, stator: Stator, folder: pathlib.Path, count: int, recovery: bool = True) -> None:
        self.client = caller.client("dynamodb")
        self.stator = stator
        self.folder = folder
        self.name = caller.new_table(
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "N"}],
        )["TableName"]
        self.put(order(number) for number in range(count))
        if recovery:
            stator("update-table", self.name, "--pitr=on")
            wait_for_window(self.client, self.name)

    def put(self, items: Iterable[Json]) -> None:
        puts = [{"PutRequest": {"Item": item}} for item in items]
        for first in range(0, len(puts), 25):
            unprocessed = {self.name: puts[first : first + 25]}
            while unprocessed:
                unprocessed = self.client.batch_write_item(RequestItems=unprocessed)["UnprocessedItems"]

    def set(self, number: int, name: str, value: int) -> None:
        """Changes an order that exists."""
        self.client.update_item(
            TableName=self.name,
            Key=key(number),
            AttributeUpdates={name: {"Value": {"N": str(value)}}},
            Expected={"id": {"Value": key(number)["id"]}},
        )

    def delete(self, number: int) -> None:
        self.client.delete_item(TableName=self.name, Key=key(number))

    def items(self) -> dict[int, Json]:
        pages = self.client.get_paginator("scan").paginate(TableName=self.name, ConsistentRead=True)
        return {int(item["id"]["N"]): item for page in pages for item in page["Items"]}

    def run(self, command: str, *flags: object, **options: Any) -> Any:
        return self.stator(command, self.name, *flags, cwd=self.folder, **options)

    def kill_in_the_middle(self, command: str, *flags: str) -> None:
        """Kills a run as soon as its journal has a write."""
        with self.stator.started(command, self.name, *flags, "--capacity-percent=1", cwd=self.folder) as process:
            eventually(lambda: any(b'"Written"' in path.read_bytes() for path in self.folder.glob("*.running")))
            assert "another process" in self.run(command, *flags, code=1).err
            process.kill()
        assert list(self.folder.glob("*.running")), "the run had ended"


def key(number: int) -> Json:
    return {"id": {"N": str(number)}}


def order(number: int, **more: int) -> Json:
    return key(number) | {name: {"N": str(value)} for name, value in ({"total": 100 + number} | more).items()}


def now() -> str:
    """Returns a time that lies between the writes before the call and those after it."""
    time.sleep(0.01)
    moment = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    time.sleep(0.01)
    return moment


def printed_command(text: str, flag: str) -> list[str]:
    """Returns the flags of the `stator undo` in `text` that has `flag`."""
    [line] = [line for line in text.splitlines() if line.startswith("  stator undo") and flag in line]
    return line.split()[3:]


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Caller]:
    with dev_node(tmp_path_factory.mktemp("undo") / "node") as url:
        yield Caller(url)


def orders_of(dev: Caller, folder: pathlib.Path, count: int, recovery: bool = True) -> Orders:
    return Orders(dev, Stator(f"--endpoint={dev.url}", TZ="Asia/Kolkata"), folder, count, recovery)


def test_history_lists_each_version_with_its_cause(dev: Caller, tmp_path: pathlib.Path) -> None:
    orders = orders_of(dev, tmp_path, 50)
    orders.set(7, "total", 0)
    orders.delete(7)
    between = now()
    orders.put([order(7, expires=int(time.time()) - 10)])
    orders.run("update-table", "--ttl=expires")
    eventually(lambda: 7 not in orders.items())

    lines = orders.run("history", 7).out.splitlines()
    assert [line.split()[1:3] for line in lines] == [
        ["unknown", "was"],
        ["client", "changed"],
        ["client", "deleted"],
        ["client", "created"],
        ["expiry", "deleted"],
    ]
    assert lines[1].endswith("total: 107 -> 0") and lines[1].split()[0].endswith("+05:30")
    earlier = orders.stator.lines("history", orders.name, 7, f"--to={between}")
    assert [version["Item"] for version in earlier] == [order(7), order(7, total=0), None]
    assert "had no item" in orders.run("history", 99, code=3).err


def test_a_period_that_the_archive_lacks_is_refused_before_any_write(dev: Caller, tmp_path: pathlib.Path) -> None:
    orders = orders_of(dev, tmp_path, 3, recovery=False)
    assert "no point-in-time recovery" in orders.run("undo", "--from=1m ago", "--apply", code=1).err
    orders.run("update-table", "--pitr=on")
    wait_for_window(orders.client, orders.name)
    orders.set(1, "total", 0)
    assert "It has all changes from" in orders.run("undo", "--from=1h ago", "--apply", code=1).err
    assert orders.items()[1] == order(1, total=0)
    assert not list(tmp_path.iterdir())


def test_a_lost_file_of_changes_is_refused_before_any_write(tmp_path: pathlib.Path) -> None:
    store, journals = tmp_path / "store", tmp_path / "journals"
    store.mkdir()
    journals.mkdir()
    with dev_node(tmp_path / "node", f"--backup-store={store.as_uri()}") as url:
        orders = orders_of(Caller(url), journals, 3)
        began = now()
        files: list[set[pathlib.Path]] = []
        for number in range(3):
            orders.set(number, "total", 0)
            # The preview waits until the archive has the change.
            orders.run("undo", f"--from={began}")
            texts = {path: gzip.decompress(path.read_bytes()) for path in files_in(store, "*.gz")}
            files.append({path for path, text in texts.items() if b"stator-changes" in text})
        for path in files[1] - files[0]:
            path.unlink()
        assert files[1] != files[0]
        orders.run("undo", f"--from={began}", "--apply", code=1)
        assert orders.items() == {number: order(number, total=0) for number in range(3)}


def test_a_global_table_shows_regions_and_needs_a_flag(regions: list[Region], tmp_path: pathlib.Path) -> None:
    berlin, paris = regions
    stator = regions_support.stator(berlin)
    berlin.put(TABLE, "a", "good")
    regions_support.await_items(regions, {"a": "good"})
    stator("update-table", TABLE, "--pitr=on")
    wait_for_window(berlin.db, TABLE)
    began = now()
    paris.put(TABLE, "a", "bad")
    regions_support.await_items(regions, {"a": "bad"})
    assert stator("history", TABLE, "a").out.splitlines()[-1].split()[1:3] == [paris.name, "changed"]
    undo = ["undo", TABLE, f"--from={began}", "--apply"]
    assert "--allow-global" in stator(*undo, cwd=tmp_path, code=1).err
    assert berlin.items(TABLE) == {"a": "bad"}
    stator(*undo, "--allow-global", cwd=tmp_path)
    regions_support.await_items(regions, {"a": "good"})


def test_undo_keeps_good_writes_and_leaves_conflicts_to_a_file(dev: Caller, tmp_path: pathlib.Path) -> None:
    orders = orders_of(dev, tmp_path, 10)
    began = now()
    for number in range(5):
        orders.set(number, "total", 0)
    orders.set(1, "paid", 1)
    orders.set(2, "total", 5)
    orders.set(3, "total", 6)
    orders.delete(5)
    orders.put([order(20)])
    ruined = orders.items()

    flags = [f"--from={began}", f"--where={RUINED}"]
    preview = orders.run("undo", *flags).out
    assert "3 items would be changed: total (3)" in preview and "total: 0 -> 100" in preview
    assert "1 item would be put back" in preview and "2 items would be left in conflict" in preview
    assert orders.items() == ruined

    applied = orders.run("undo", *flags, "--apply", code=3)
    good = {number: order(number) for number in [*range(10), 20]} | {1: order(1, paid=1)}
    assert orders.items() == good | {2: order(2, total=5), 3: order(3, total=6)}

    # Notepad saves the decisions.
    [file] = tmp_path.glob("*.conflicts.jsonl")
    conflicts = {int(line["Key"]["id"]["N"]): line for line in map(json.loads, file.read_text().splitlines())}
    versions = [conflicts[2][name] for name in ("Before", "After", "Now")]
    assert versions == [order(2), order(2, total=0), order(2, total=5)]
    decided = [conflicts[2] | {"Take": "before"}, conflicts[3] | {"Take": "now"}]
    file.write_bytes("".join(json.dumps(line) + "\r\n" for line in decided).encode("utf-16"))
    orders.set(2, "paid", 1)
    orders.run("undo", *printed_command(applied.err, "--conflicts"))
    assert orders.items() == good | {2: order(2, paid=1), 3: order(3, total=6)}

    # Without a condition, the items that were created go too.
    orders.run("undo", f"--from={began}", "--apply")
    assert orders.items() == {number: order(number) for number in range(10)}


def test_a_killed_update_adds_once_and_its_journal_takes_it_back(dev: Caller, tmp_path: pathlib.Path) -> None:
    orders = orders_of(dev, tmp_path, 600, recovery=False)
    flags = ["--where=total >= 200", "--add=total=1000"]
    assert "500 items would be changed: total (500)" in orders.run("update", *flags).out
    orders.kill_in_the_middle("update", *flags, "--apply")
    resumed = orders.run("update", *flags, "--apply")
    assert resumed.out == "500 items changed: total (500)\n"
    assert orders.items() == {n: order(n, total=100 + n + 1000 * (n >= 100)) for n in range(600)}

    orders.set(300, "paid", 1)
    deleted = orders.run("delete", "--where=id < 50 OR id = 300", "--apply")
    assert len(orders.items()) == 549
    orders.run("undo", *printed_command(deleted.err, "--journal"))
    orders.run("undo", *printed_command(resumed.err, "--journal"))
    assert orders.items() == {number: order(number) for number in range(600)} | {300: order(300, paid=1)}

    orders.delete(0)
    again = orders.run("undo", *printed_command(deleted.err, "--journal"), code=1)
    assert "taken back already" in again.err and 0 not in orders.items()


def test_a_resumed_add_does_not_take_the_applications_add_for_its_own(dev: Caller, tmp_path: pathlib.Path) -> None:
    orders = orders_of(dev, tmp_path, 600, recovery=False)
    flags = ["--all", "--add=total=1", "--apply"]
    orders.kill_in_the_middle("update", *flags)
    add = {"total": {"Action": "ADD", "Value": {"N": "1"}}}
    for number in range(600):
        orders.client.update_item(TableName=orders.name, Key=key(number), AttributeUpdates=add)
    orders.run("update", *flags, code=None)
    lines = [json.loads(line) for file in tmp_path.glob("*.conflicts.jsonl") for line in file.read_text().splitlines()]
    lacking = {number for number, item in orders.items().items() if item != order(number, total=102 + number)}
    assert lacking == {int(line["Key"]["id"]["N"]) for line in lines}
    assert len(lacking) <= 8


def test_a_run_resumes_after_a_kill_during_a_write_that_the_table_refuses(dev: Caller, tmp_path: pathlib.Path) -> None:
    orders = orders_of(dev, tmp_path, 600, recovery=False)
    flags = ["--where=id > 0", "--set=total:=0", "--apply"]
    orders.kill_in_the_middle("update", *flags)
    change = {"Key": key(0), "Old": order(0), "New": order(0) | {"text": {"S": "x" * 500_000}}}
    intent = {"Intent": {"Change": change, "Guard": {"Attributes": []}, "Call": 1}}
    [running] = tmp_path.glob("*.running")
    whole_lines = running.read_text().rpartition("\n")[0]
    running.write_text(f"{whole_lines}\n{json.dumps(intent)}\n")
    assert orders.run("update", *flags).out == "599 items changed: total (599)\n"


def test_an_unfinished_run_that_was_taken_back_does_not_resume(dev: Caller, tmp_path: pathlib.Path) -> None:
    orders = orders_of(dev, tmp_path, 600, recovery=False)
    flags = ["--all", "--set=total:=0", "--apply"]
    orders.kill_in_the_middle("update", *flags)
    [running] = tmp_path.glob("*.running")
    orders.run("undo", f"--journal={running}", "--apply", code=None)
    assert "was taken back" in orders.run("update", *flags, code=1).err


def test_a_conflict_whose_merged_item_is_too_large_can_be_decided(dev: Caller, tmp_path: pathlib.Path) -> None:
    orders = orders_of(dev, tmp_path, 0)
    orders.put([order(0) | {"old": {"S": "x" * 300_000}}])
    began = now()
    orders.put([order(0)])
    ended = now()
    later = order(0) | {"new": {"S": "y" * 300_000}}
    orders.put([later])
    applied = orders.run("undo", f"--from={began}", f"--to={ended}", "--apply", code=3)
    orders.run("undo", *printed_command(applied.err, "--conflicts"), "--take=now")
    assert orders.items() == {0: later}


def test_flags_that_would_be_ignored_are_refused(dev: Caller, tmp_path: pathlib.Path) -> None:
    orders = orders_of(dev, tmp_path, 1, recovery=False)
    for flags in (["0", "--all"], ["0", "--apply"], ["--all", "--where=id = 0"], ["--all", "--if=id = 0"]):
        orders.run("delete", *flags, code=2)
    assert "key" in orders.run("update", "--all", "--set=id=5", "--apply", code=1).err
    assert orders.items() == {0: order(0)}


@pytest.fixture(scope="module")
def encrypted(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    folder = tmp_path_factory.mktemp("encrypted")
    master_key = folder / "master.key"
    master_key.write_text(random.randbytes(32).hex())
    (folder / "backups").mkdir()
    store = (folder / "backups").as_uri()
    cluster = conformance.Cluster(folder, f"--master-key-file={master_key}", f"--backup-store={store}")
    yield cluster
    for number in range(3):
        kill(cluster, number)


def orders_in(cluster: Any, folder: pathlib.Path, count: int) -> Orders:
    """The commands get only the API port, as those of a guest do."""
    return Orders(api_of(cluster, 0), Stator(f"--endpoint={api_of(cluster, 0).url}"), folder, count)


def test_old_values_need_their_own_permission_and_that_to_read_the_item(encrypted: Any, tmp_path: pathlib.Path) -> None:
    orders = orders_in(encrypted, tmp_path, 2)
    history = allow("stator-admin:ReadHistory", f"arn:aws:dynamodb:*:*:table/{orders.name}")
    own = allow("dynamodb:GetItem", Condition={"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["1"]}})
    some = {"ForAllValues:StringEquals": {"dynamodb:Attributes": ["id"]}}
    some["StringEquals"] = {"dynamodb:Select": ["SPECIFIC_ATTRIBUTES"]}
    paths = [f"?key={urllib.parse.quote(json.dumps(key(number)), safe='')}" for number in (1, 0)] + [""]
    for statements, expected in [
        ([allow("dynamodb:*")], [403, 403, 403]),
        ([history], [403, 403, 403]),
        ([history, allow(["dynamodb:GetItem", "dynamodb:Scan"], Condition=some)], [403, 403, 403]),
        ([history, own], [200, 403, 403]),
        ([history, allow("dynamodb:Scan")], [403, 403, 200]),
    ]:
        user = api_of(encrypted, 0).new_user(*statements)
        for caller in (user, user.at(admin_of(encrypted, 0).url)):
            found = [ask(caller, f"/v1/tables/{orders.name}/versions{path}")[0] for path in paths]
            assert found == expected, statements
    for path in ("/v1/cluster", f"/v1/tables/{orders.name}/partitions", "/v1/tables/a/b/versions"):
        assert api_of(encrypted, 0).send("stator-admin", "GET", path, b"", {})[0] == 404


@pytest.mark.parametrize("ruined", [1_000, pytest.param(10_000, marks=pytest.mark.long)])
def test_undo_survives_kills_while_customers_pay(encrypted: Any, tmp_path: pathlib.Path, ruined: int) -> None:
    count = ruined + ruined // 10
    orders = orders_in(encrypted, tmp_path, count)
    # The journal of the good writes: how often each order was paid. One thread writes it.
    paid: dict[int, int] = {}
    stop = threading.Event()

    def pay() -> None:
        choice = random.Random(1)
        while not stop.is_set():
            number = choice.randrange(count)
            try:
                orders.set(number, "paid", paid.get(number, 0) + 1)
                paid[number] = paid.get(number, 0) + 1
            except ClientError as error:
                if error.response["Error"]["Code"] != "ConditionalCheckFailedException":
                    raise

    with ThreadPoolExecutor(5) as pool:
        paying = pool.submit(pay)
        try:
            began = now()
            list(pool.map(lambda number: orders.set(number, "total", 0), range(ruined)))
            list(pool.map(orders.delete, range(ruined, count)))
            flags = [f"--from={began}", f"--where={RUINED}", "--apply"]
            orders.kill_in_the_middle("undo", *flags)
            kill(encrypted, 2)
            resumed = orders.run("undo", *flags, timeout=DEADLINE_SECONDS * ruined // 1_000)
            restart(encrypted, 2)
        finally:
            stop.set()
        paying.result()
    assert resumed.out == f"{ruined} items changed: total ({ruined})\n{ruined // 10} items put back\n"
    assert len(paid) > 10
    assert orders.items() == {n: order(n, **({"paid": paid[n]} if n in paid else {})) for n in range(count)}


def test_the_demo_ends_with_the_table_of_the_good_writes() -> None:
    demo = [sys.executable, str(pathlib.Path(__file__).with_name("undo_demo.py")), "--orders=110"]
    printed = subprocess.run(demo, capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=False)
    assert "All 110 orders have their totals again" in printed.stdout, printed.stdout + printed.stderr
    assert "100 items changed: total (100)\n10 items put back" in printed.stdout
