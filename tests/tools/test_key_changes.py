"""Slips with keys, and rotations of data keys."""

import json
import os
import pathlib
import time

import pytest
from cli_support import Stator, eventually
from harness import files_in
from regions import Region, await_active, until
from test_encrypted_backups import archive, back_up, backup_status, check, restored, save_keys, store_status
from test_encryption import (
    MARKER,
    Json,
    described,
    index,
    item,
    key,
    marked,
    records,
    restart,
    schema,
    started,
    status,
    under,
    with_vault,
)

pytestmark = pytest.mark.extended


def stator(region: Region) -> Stator:
    return Stator(f"--endpoint={region.url('admin')}", f"--region={region.name}")


def test_an_overwritten_master_key_loses_neither_tables_nor_backups(tmp_path: pathlib.Path) -> None:
    with started(tmp_path, 3) as region:
        region.create_table("orders")
        region.put("orders", "a", "1")
        before, file = back_up(region, "orders"), tmp_path / "us-east-1.key"
        save_keys(file, os.urandom(32))
        until(lambda: status(region).get("problem", "").count("lacks") == 3)
        assert "keys adopt" in stator(region)("status", code=None).out
        assert region.admin("/v1/cluster")["findings"][0]["severity"] == "error"
        region.put("orders", "b", "2")
        between = back_up(region, "orders")
        assert "2 of the backups" in str(check(region))

        lines = stator(region)("keys", "adopt").out
        with file.open("a") as keys:
            keys.write(lines)
        restart(region, 0, 1, 2)
        assert region.items("orders") == {"a": "1", "b": "2"} and check(region) == []
        for name, arn, expected in [("first", before, {"a": "1"}), ("second", between, {"a": "1", "b": "2"})]:
            region.db.restore_table_from_backup(TargetTableName=name, BackupArn=arn)
            assert restored(region, name) == expected


def test_a_key_file_that_is_empty_or_has_just_changed_is_not_taken_for_the_old_one(tmp_path: pathlib.Path) -> None:
    with started(tmp_path, 1) as region:
        region.create_table("orders")
        region.put("orders", "a", "1")
        file = tmp_path / "us-east-1.key"
        file.write_text("")
        refusal = stator(region)("keys", "adopt", code=1).err
        assert "Restart no node" in refusal and "Generate" not in refusal
        assert status(region)["lacksMasterKey"]
        save_keys(file, os.urandom(32))
        assert "sealed:" in stator(region)("keys", "adopt").out
        restart(region, 0)
        assert region.items("orders") == {"a": "1"}


@pytest.mark.parametrize("wrapper", ["master", "customer"])
def test_a_rotated_data_key_keeps_all_that_a_table_has(tmp_path: pathlib.Path, wrapper: str) -> None:
    with with_vault(tmp_path, 3) as (region, _):
        db, table = region.db, {"TableName": "orders"}
        db.create_table(
            **table,
            KeySchema=schema("pk", "sk"),
            AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "x")],
            BillingMode="PAY_PER_REQUEST",
            LocalSecondaryIndexes=[index("local", "pk", "x")],
            GlobalSecondaryIndexes=[index("global", "x")],
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
            **(under("mine") if wrapper == "customer" else {}),
        )
        arns = []
        for number in range(3):
            db.transact_write_items(TransactItems=[{"Put": table | {"Item": item(at)}} for at in range(number * 4 + 4)])
            arns.append(db.create_backup(**table, BackupName="backup")["BackupDetails"]["BackupArn"])
            until(lambda: all(it["BackupStatus"] == "AVAILABLE" for it in db.list_backups()["BackupSummaries"]))
            if number < 2:
                assert (
                    f"orders has a new data key, after rotation {number + 1}"
                    in stator(region)("keys", "rotate", "--all").out
                )
                restart(region, number)
                until(lambda: status(region)["rotatingTables"] == 0)
        assert "name only these tables: absent" in stator(region)("keys", "rotate", "absent", code=1).err
        restart(region, 0, 1, 2)
        assert status(region)["state"] == "On"
        for source in ({}, {"IndexName": "local"}, {"IndexName": "global"}):
            found = db.scan(**table, **source)["Items"]
            assert sorted(found, key=lambda one: int(one["pk"]["S"])) == [item(number) for number in range(12)]
        assert db.delete_item(**table, Key=key(0), ReturnValues="ALL_OLD")["Attributes"] == item(0)
        assert len(list(records(region, "orders"))) == 13
        for number, arn in enumerate(arns):
            name = f"restored-{number}"
            db.restore_table_from_backup(TargetTableName=name, BackupArn=arn, GlobalSecondaryIndexOverride=[])
            until(lambda name=name: described(db, name)["TableStatus"] == "ACTIVE")  # type: ignore[misc]
            assert db.scan(TableName=name, ConsistentRead=True)["Count"] == number * 4 + 4
        assert "ResourceNotFound" in stator(region)("keys", "rotate", "missing", code=1).err
    assert not marked(tmp_path)


@pytest.mark.long
def test_changes_reach_another_region_and_the_archive_across_a_rotation(tmp_path: pathlib.Path) -> None:
    with started(tmp_path) as east, started(tmp_path, name="eu-west-1") as west:
        east.admin("/v1/peers", west.identity())
        west.admin("/v1/peers", east.identity())
        east.create_table("orders")
        east.replicate("orders", west)
        archive(east, "orders")
        east.put("orders", "before", MARKER)
        stator(east)("keys", "rotate", "orders")
        east.put("orders", "after", MARKER)
        expected = {"before": MARKER, "after": MARKER}
        until(lambda: west.items("orders") == expected)
        await_active("orders", [east, west])
        second = archive(east, "orders")
        east.db.restore_table_to_point_in_time(SourceTableName="orders", TargetTableName="back", RestoreDateTime=second)
        assert restored(east, "back") == expected


def test_a_backup_whose_key_version_is_retired_is_reported(tmp_path: pathlib.Path) -> None:
    with with_vault(tmp_path, 1) as (region, vault):
        region.create_table("orders", **under("mine"))
        region.put("orders", "a", "1")
        back_up(region, "orders")
        [file] = files_in(region.folder / "backups", "*.gz")
        header: Json = json.loads(file.read_bytes().split(b"\n")[0])
        assert header["version"] == 2
        vault.version = 2
        until(lambda: vault.decrypted.startswith("vault:v2:"))
        assert check(region) == []
        vault.oldest_version = 2
        [warning] = check(region)
        assert "of table orders" in warning and "min_decryption_version in Vault, to 1" in warning
        assert region.items("orders") == {"a": "1"}
        vault.oldest_version = 1
        assert check(region) == []


def test_a_recovery_offers_only_what_it_can_decrypt(tmp_path: pathlib.Path) -> None:
    with with_vault(tmp_path, 1) as (region, vault):
        region.create_table("orders", **under("mine"))
        region.put("orders", "a", "1")
        back_up(region, "orders")
        archive(region, "orders")
        command = ("recover", (region.folder / "backups").as_uri(), "--list")
        until(lambda: all(it in stator(region)(*command).out for it in ("any second", "newest backup")))
        vault.status = 403
        listed = eventually(lambda: "not checked" not in (done := stator(region)(*command)).err and done)
        assert "no point-in-time recovery" in listed.out and "no restorable backup" in listed.out
        assert listed.err.count("Restore the key") == 2


def test_a_new_leader_expires_no_backup_before_it_has_checked_the_keys(tmp_path: pathlib.Path) -> None:
    with with_vault(tmp_path, 1) as (region, vault):

        def scheduled(year: int) -> str:
            made = region.db.create_backup(TableName="orders", BackupName=f"stator-scheduled-{year}0101000000")
            until(lambda: backup_status(region, made["BackupDetails"]["BackupArn"]) == "AVAILABLE")
            return str(made["BackupDetails"]["BackupArn"])

        def kept() -> set[str]:
            listed = region.db.list_backups()["BackupSummaries"]
            return {it["BackupArn"] for it in listed if it["BackupStatus"] == "AVAILABLE"}

        until(lambda: status(region)["state"] == "On")
        region.create_table("orders")
        region.put("orders", "a", "1")
        under_master = scheduled(2020)
        region.db.update_table(TableName="orders", **under("mine"))
        until(lambda: described(region.db, "orders").get("SSEDescription", {}).get("Status") == "ENABLED")
        keyless = scheduled(2021)
        vault.status, vault.delay_seconds = 403, 3
        region.environment |= {"STATOR_BACKUP_SCHEDULE": "0 0 1 1 *", "STATOR_BACKUP_KEEP_NEWEST": "1"}
        restart(region, 0)
        assert "1 of the backups" in str(check(region)) and kept() == {under_master, keyless}
        assert str(store_status(region)["keysInDoubtUntilMillis"]) in keyless
        vault.status, vault.delay_seconds = 200, 0
        check(region)
        until(lambda: under_master not in kept())
        assert "keysInDoubtUntilMillis" not in store_status(region)


def test_a_customer_key_is_checked_once_for_all_its_tables(tmp_path: pathlib.Path) -> None:
    with with_vault(tmp_path, 1) as (region, vault):
        names = [f"table-{number}" for number in range(10)]
        for name in names:
            region.create_table(name, **under("mine"))
        first, began = vault.decryptions, time.monotonic()
        until(lambda: vault.decryptions >= first + 2)
        time.sleep(0.5)
        # Rounds are a second apart, and so a slow machine only has fewer.
        assert vault.decryptions - first <= time.monotonic() - began + 2
        vault.status = 403
        until(lambda: status(region)["inaccessibleTables"] == names)
        vault.status = 200
        until(lambda: not status(region)["inaccessibleTables"])
