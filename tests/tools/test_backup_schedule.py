"""`--backup-schedule` on real nodes."""

import pathlib

import pytest
from botocore.client import BaseClient
from cli_support import Stator, dev_node, eventually
from conftest import conformance

pytestmark = pytest.mark.extended

EVERY_TWO_SECONDS = "--backup-schedule=*/2 * * * * *"
ITEM = {"pk": {"S": "written after the loss"}}


def backups(client: BaseClient, table: str) -> dict[str, dict]:
    listed = client.list_backups(TableName=table)["BackupSummaries"]
    by_name = {backup["BackupName"]: backup for backup in listed}
    assert len(by_name) == len(listed), "a run happened twice"
    return by_name


def complete(client: BaseClient, table: str) -> list[str]:
    """The names of the scheduled backups, oldest first."""
    names = [name for name, backup in backups(client, table).items() if backup["BackupStatus"] == "AVAILABLE"]
    return sorted(name for name in names if name.startswith("stator-scheduled-2"))


def test_backups_and_retention_continue_without_the_node_that_ran_them(tmp_path: pathlib.Path) -> None:
    (tmp_path / "store").mkdir()
    flags = [f"--backup-store=file://{tmp_path}/store", EVERY_TWO_SECONDS, "--backup-keep-newest=2"]
    cluster = conformance.Cluster(tmp_path, *flags)
    try:
        retries = {"total_max_attempts": 10}
        clients = [conformance.make_client(f"http://127.0.0.1:{ports[0]}", retries=retries) for ports in cluster.ports]
        table = conformance.create_table(clients[0])
        clients[0].create_backup(TableName=table, BackupName="stator-scheduled-by-hand")
        eventually(lambda: complete(clients[0], table))

        stator = Stator("--endpoint", f"http://127.0.0.1:{cluster.ports[0][2]}")
        leader = eventually(lambda: stator.json("status", code=None)["cluster"]["groups"][0].get("leader"))
        lost = int(leader.removeprefix("node-"))
        cluster.nodes[lost].process.kill()
        client = clients[lost - 1]
        client.put_item(TableName=table, Item=ITEM)
        earlier = set(backups(client, table))
        kept = eventually(lambda: earlier.isdisjoint(names := complete(client, table)) and names)
        assert len(kept) >= 2

        remaining = backups(client, table)
        assert "stator-scheduled-by-hand" in remaining
        client.restore_table_from_backup(TargetTableName="restored", BackupArn=remaining[kept[-1]]["BackupArn"])
        eventually(lambda: client.describe_table(TableName="restored")["Table"]["TableStatus"] == "ACTIVE")
        assert client.scan(TableName="restored", ConsistentRead=True)["Items"] == [ITEM]
    finally:
        for node in cluster.nodes:
            node.kill()


def test_a_new_table_expires_no_backup_of_a_deleted_namesake(tmp_path: pathlib.Path) -> None:
    with dev_node(tmp_path / "node", "--backup-schedule=* * * * * *", "--backup-keep-newest=1") as url:
        client = conformance.make_client(url)
        table = conformance.create_table(client)
        old = client.describe_table(TableName=table)["Table"]
        eventually(lambda: complete(client, table))
        client.delete_table(TableName=table)
        eventually(lambda: not client.list_tables()["TableNames"])
        schema = {name: old[name] for name in ("TableName", "KeySchema", "AttributeDefinitions")}
        new = client.create_table(**schema, BillingMode="PAY_PER_REQUEST")["TableDescription"]

        def names_of(described: dict) -> list[str]:
            return [name for name, found in backups(client, table).items() if found["TableId"] == described["TableId"]]

        first = eventually(lambda: names_of(new))[0]
        eventually(lambda: first not in names_of(new))
        assert names_of(old)


def test_the_status_says_why_backups_are_overdue(tmp_path: pathlib.Path) -> None:
    with dev_node(tmp_path / "node", f"--backup-store=file://{tmp_path}/store", EVERY_TWO_SECONDS) as url:
        conformance.create_table(conformance.make_client(url))
        stator = Stator("--endpoint", url)
        eventually(lambda: "Scheduled backups are overdue" in stator("status", code=None).out)
        assert f"there is no folder {tmp_path}/store" in stator("status", code=None).out
