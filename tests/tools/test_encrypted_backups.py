"""What the backup stores show of an encrypted cluster, and what a new cluster needs to restore from them."""

import base64
import gzip
import hmac
import json
import os
import pathlib
import shutil
import time
import urllib.parse

import pytest
from botocore.exceptions import ClientError
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.cmac import CMAC
from harness import files_in
from regions import Region, until
from test_encryption import (
    MARKER,
    Json,
    described,
    marked,
    restart,
    started,
    status,
    under,
    with_vault,
)

pytestmark = pytest.mark.extended

OLD, NEW, WRONG = (os.urandom(32) for _ in range(3))
TAGS = [{"Key": MARKER, "Value": MARKER}]


def key_id(master: bytes) -> str:
    return hmac.digest(master, b"stator key id", "sha256")[:8].hex()


def save_keys(file: pathlib.Path, *keys: bytes) -> str:
    file.write_bytes(b"\r\n".join(map(base64.b64encode, keys)))
    return str(file)


def unseal(key: bytes, sealed: bytes, context: bytes) -> bytes:
    subkey = b""
    for label in (b"\0\1X\0", b"\0\2X\0"):
        mac = CMAC(AES(key))
        mac.update(label + sealed[:12])
        subkey += mac.finalize()
    return AESGCM(subkey).decrypt(sealed[12:24], sealed[24:], context)


def decrypt(file: pathlib.Path, master: bytes) -> bytes:
    """Follows docs/internals/formats-backups.md."""
    header, sealed = file.read_bytes().split(b"\n", 1)
    wrapped = base64.b64decode(json.loads(header)["dataKey"])
    return unseal(unseal(hmac.digest(master, b"stator master key", "sha256"), wrapped, b""), sealed, header)


def wrapped_by(file: pathlib.Path) -> str | None:
    line = file.read_bytes().split(b"\n")[0]
    return json.loads(line)["wrappedBy"] if line.startswith(b'{"format":"stator-encrypted"') else None


def backup_status(region: Region, arn: str) -> str:
    return region.db.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupStatus"]


def back_up(region: Region, table: str) -> str:
    arn = region.db.create_backup(TableName=table, BackupName=MARKER)["BackupDetails"]["BackupArn"]
    until(lambda: backup_status(region, arn) == "AVAILABLE")
    return arn


def folder_of(region: Region, arn: str) -> pathlib.Path:
    return next(region.folder.glob(f"backups/*/backups/{arn.rsplit('/', 1)[1]}"))


def archive(region: Region, table: str) -> int:
    """Waits until PITR covers all writes so far, and returns that second."""
    enabled = {"PointInTimeRecoveryEnabled": True}
    region.db.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=enabled)
    now = time.time()

    def latest() -> int:
        time.sleep(1)
        # A check makes the groups publish their progress at once.
        region.admin("/v1/backup-store/check?contents=false", {})
        found = region.db.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]
        second = found["PointInTimeRecoveryDescription"].get("LatestRestorableDateTime")
        return int(second.timestamp()) if second and second.timestamp() > now else 0

    return until(latest)


def restored(region: Region, table: str) -> dict[str, str] | str:
    """The items, or why the restore has failed."""
    path = f"/v1/restored?table={table}&compare=true"
    job = until(lambda: (found := region.admin(path))["state"] != "RUNNING" and found)
    if job["state"] == "FAILED":
        return job["failure"]
    assert job["files"] == job["table"]
    return region.items(table)


def store_status(region: Region) -> Json:
    return {"warnings": [], "checkedAtMillis": 0} | region.admin("/v1/cluster")["backupStore"]


def check(region: Region) -> list[str]:
    asked = region.admin("/v1/backup-store/check?contents=true", {})["requestedAtMillis"]
    until(lambda: store_status(region)["checkedAtMillis"] >= asked)
    return store_status(region)["warnings"]


def test_a_lost_cluster_returns_from_its_stores_and_its_key_file_after_a_rotation(tmp_path: pathlib.Path) -> None:
    keys, second = tmp_path / "keys", tmp_path / "second"
    second.mkdir()
    flags: Json = {"has_key": False, "master_key_file": save_keys(keys, OLD)}
    with started(tmp_path / "lost", **flags, backup_copy_store=second.as_uri()) as lost:
        first = lost.folder / "backups"
        until(lambda: status(lost)["state"] == "On")
        for table in (MARKER, "archived"):
            lost.create_table(table, Tags=TAGS, SSESpecification={"Enabled": True})
            lost.put(table, MARKER, MARKER)
        arn, deleted = back_up(lost, MARKER), back_up(lost, MARKER)
        until(lambda: len(list(second.glob("*/backups/*/backup.json"))) == 2)
        lost.db.delete_backup(BackupArn=deleted)
        archive(lost, "archived")

        # The mistake: the new key replaces the old one.
        save_keys(keys, NEW)
        until(lambda: key_id(OLD) in status(lost).get("problem", ""))
        save_keys(keys, NEW, OLD)
        until(lambda: status(lost)["masterKeyIds"] == [key_id(NEW)])
        # The next mistake: the old key goes once the volumes no longer need it.
        save_keys(keys, NEW)
        until(lambda: key_id(OLD) in str(store_status(lost)["warnings"]))
        assert key_id(OLD) in str(check(lost))
        assert backup_status(lost, arn) == "AVAILABLE"
        restart(lost, 0)
        lost.db.restore_table_from_backup(TargetTableName="failed", BackupArn=arn)
        assert key_id(OLD) in restored(lost, "failed")
        save_keys(keys, NEW, OLD)
        until(lambda: not store_status(lost)["warnings"])
        until(lambda: key_id(NEW) in map(wrapped_by, files_in(first, "copy.json")))
        lost.put("archived", "later", MARKER)
        archive(lost, "archived")
        assert check(lost) == []
    assert not marked(first) | marked(second)
    assert list(second.glob("*/deleted/*"))
    assert MARKER.encode() in gzip.decompress(decrypt(next(folder_of(lost, arn).rglob("*.gz")), OLD))

    save_keys(keys, WRONG)
    with started(tmp_path / "new", **flags) as new:
        for store in (first, second):
            with pytest.raises(OSError, match=f"master key {key_id(NEW)} is not in"):
                new.admin("/v1/restore-cluster", {"location": store.as_uri()})
        save_keys(keys, NEW, WRONG)
        until(lambda: status(new).get("masterKeyIds") == [key_id(NEW)])
        assert key_id(OLD) in str(new.admin("/v1/restore-cluster", {"location": first.as_uri()})["warnings"])
        assert restored(new, "archived") == {MARKER: MARKER, "later": MARKER}
        save_keys(keys, NEW, OLD, WRONG)
        query = urllib.parse.urlencode({"location": second.as_uri()})
        until(lambda: not new.admin(f"/v1/recoverable?{query}").get("warnings"))
        new.admin("/v1/restore-cluster", {"location": second.as_uri()})
        assert restored(new, MARKER) == {MARKER: MARKER}
        found = described(new.db, MARKER)
        assert found["SSEDescription"]["Status"] == "ENABLED"
        assert new.db.list_tags_of_resource(ResourceArn=found["TableArn"])["Tags"] == TAGS


@pytest.mark.long
def test_plain_backups_restore_unless_they_replace_encrypted_ones(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with started(tmp_path, has_key=False) as region:
        db, store = region.db, region.folder / "backups"
        region.create_table(MARKER)
        archive(region, MARKER)
        region.put(MARKER, "plain", MARKER)
        plain = back_up(region, MARKER)
        kinds = {part for path in marked(store) for part in path.split("/")}
        assert kinds > {"tables.json", "table.json", "backup.json", "items", "changes"}

        monkeypatch.setenv("STATOR_MASTER_KEY_FILE", save_keys(tmp_path / "keys", OLD))
        restart(region, 0)
        until(lambda: status(region)["state"] == "On")
        beyond_clock_skew = time.time() + 5
        region.put(MARKER, "encrypted", MARKER)
        second = archive(region, MARKER)
        until(lambda: any(map(wrapped_by, files_in(store, "copy.json"))))
        assert all(map(wrapped_by, files_in(store, "table*.json")))
        until(lambda: time.time() > beyond_clock_skew)
        forged = back_up(region, MARKER)
        assert check(region) == []

        # Without the new snapshot, the restore reads both plain and encrypted changes.
        for manifest in filter(wrapped_by, files_in(store, "copy.json")):
            manifest.unlink()
        db.restore_table_to_point_in_time(SourceTableName=MARKER, TargetTableName="mixed", RestoreDateTime=second)
        assert restored(region, "mixed") == {"plain": MARKER, "encrypted": MARKER}
        db.restore_table_from_backup(TargetTableName="old", BackupArn=plain, SSESpecificationOverride={"Enabled": True})
        assert restored(region, "old") == {"plain": MARKER}
        assert described(db, "old")["SSEDescription"]["Status"] == "ENABLED"

        manifest = folder_of(region, forged) / "backup.json"
        manifest.write_bytes(decrypt(manifest, OLD))
        db.restore_table_from_backup(TargetTableName="forged", BackupArn=forged)
        assert "is not encrypted" in restored(region, "forged")
        with pytest.raises(OSError, match="is not encrypted"):
            region.admin("/v1/restore-table", {"location": manifest.parent.as_uri(), "tableName": "forged"})
        region.admin("/v1/restore-table", {"location": folder_of(region, plain).as_uri(), "tableName": "located"})
        assert restored(region, "located") == {"plain": MARKER}
        # An id from before encryption does not make a later state acceptable.
        backdated = shutil.copytree(manifest.parent, manifest.parent.with_name("01700000000000-00000001"))
        later = json.loads(manifest.read_bytes()) | {"cut": str(int(time.time() + 100) * 1000 << 16)}
        (backdated / "backup.json").write_text(json.dumps(later))
        with pytest.raises(OSError, match="is not encrypted"):
            region.admin("/v1/restore-table", {"location": backdated.as_uri(), "tableName": "forged"})

        db.delete_table(TableName=MARKER)
        [last] = db.list_backups(BackupType="SYSTEM")["BackupSummaries"]
        until(lambda: backup_status(region, last["BackupArn"]) == "AVAILABLE")
        assert not marked(folder_of(region, last["BackupArn"]))


def test_a_missing_key_does_not_make_a_recovery_choose_an_older_backup(tmp_path: pathlib.Path) -> None:
    keys = tmp_path / "keys"
    flags: Json = {"has_key": False, "master_key_file": save_keys(keys, OLD)}
    with started(tmp_path / "lost", **flags) as lost:
        store = lost.folder / "backups"
        lost.create_table("orders")
        back_up(lost, "orders")
        save_keys(keys, NEW, OLD)
        until(lambda: status(lost)["masterKeyIds"] == [key_id(NEW)])
        lost.put("orders", "a", "newer")
        back_up(lost, "orders")
        save_keys(keys, OLD, NEW)
        until(lambda: wrapped_by(next(store.glob("*/tables.json"))) == key_id(OLD))
    save_keys(keys, OLD)
    with started(tmp_path / "new", **flags) as new:
        request = {"location": store.as_uri()}
        assert key_id(NEW) in new.admin("/v1/restore-cluster", request)["tables"][0]["reason"]
        save_keys(keys, OLD, NEW)
        until(lambda: "reason" not in new.admin("/v1/restore-cluster", request)["tables"][0])
        assert restored(new, "orders") == {"a": "newer"}


def test_a_recovery_ignores_plain_files_in_an_encrypted_history(tmp_path: pathlib.Path) -> None:
    with started(tmp_path, has_key=False, master_key_file=save_keys(tmp_path / "keys", OLD)) as region:
        region.create_table("orders")
        folder = folder_of(region, back_up(region, "orders"))
        until((folder.parents[1] / "tables.json").exists)
        history = shutil.copytree(folder.parents[1], tmp_path / "copy")
        manifest, tables = history / "backups" / folder.name / "backup.json", history / "tables.json"
        path = "/v1/recoverable?" + urllib.parse.urlencode({"location": history.as_uri()})
        assert not region.admin(path).get("warnings")
        manifest.write_bytes(decrypt(manifest, OLD))
        found = region.admin(path)
        assert "is not encrypted" in str(found["warnings"]) and "newestBackup" not in found["tables"][0]
        tables.write_bytes(decrypt(tables, OLD))
        assert "may be forged" in str(region.admin(path)["warnings"])


@pytest.mark.long
def test_a_table_gets_a_customer_key_only_without_plain_backups_and_replicas(tmp_path: pathlib.Path) -> None:
    def refusal(region: Region) -> str:
        try:
            region.db.update_table(TableName="orders", **under("mine"))
        except ClientError as error:
            return str(error)
        return ""

    with started(tmp_path, name="eu-west-1", has_key=False) as west, with_vault(tmp_path, 1) as (east, _):
        east.admin("/v1/peers", west.identity())
        west.admin("/v1/peers", east.identity())
        east.create_table("orders")
        east.replicate("orders", west)
        assert "eu-west-1 or its backups are unencrypted" in refusal(east)
        archive(west, "orders")
        plain = back_up(west, "orders")
        # The node inherits the flags of the other Region, and so gets a master key.
        restart(west, 0)
        until(lambda: status(west)["state"] == "On")
        until(lambda: "unencrypted" in refusal(east))
        until(lambda: f"1 backup from before encryption; the newest is {MARKER}" in refusal(west))
        west.db.delete_backup(BackupArn=plain)
        assert "recovery window begins before encryption" in refusal(west)
        off = {"PointInTimeRecoveryEnabled": False}
        west.db.update_continuous_backups(TableName="orders", PointInTimeRecoverySpecification=off)
        until(lambda: not refusal(west))
        assert not refusal(east)
        east.put("orders", "a", "1")
        until(lambda: west.items("orders"))
