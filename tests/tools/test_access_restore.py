"""`restore-cluster` brings back who may do what, as it was last."""

import os
import pathlib
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
from access_support import DENIED, Caller, allow, code, policy
from harness import files_in
from regions import until
from test_encrypted_backups import back_up, check, decrypt, restored, save_keys
from test_encryption import Json, started

pytestmark = pytest.mark.extended


def has_saved(store: pathlib.Path, user: Caller) -> bool:
    """Whether a complete file of identities has `user`. An upload in progress has another name."""
    try:
        return any(user.name.encode() in file.read_bytes() for file in store.glob("*/identities/*.json"))
    except FileNotFoundError:
        return False


@pytest.mark.parametrize("is_encrypted", [True, False])
def test_a_restore_keeps_revocations_and_takes_secrets_only_from_encrypted_files(
    tmp_path: pathlib.Path, is_encrypted: bool
) -> None:
    master, scan = os.urandom(32), ("Scan", {"TableName": "orders"})
    flags: Json = {"master_key_file": save_keys(tmp_path / "keys", master)} if is_encrypted else {}
    with started(tmp_path / "lost", has_key=False, audit_log="store", **flags) as lost:
        admin, store = Caller(lost.url("api")), lost.folder / "backups"
        arn = admin.new_table(TableName="orders")["TableArn"]
        until(lambda: [file for audit in store.glob("*/audit") for file in files_in(audit, "*.gz")])
        former, present = admin.new_user(), admin.new_user()
        grants = [policy(allow("dynamodb:Scan", Principal={"AWS": user.arn})) for user in (former, present)]
        admin.must("PutResourcePolicy", ResourceArn=arn, Policy=grants[0])
        back_up(lost, "orders")
        admin.must("PutResourcePolicy", ResourceArn=arn, Policy=grants[1])
        last = admin.new_user()

        def is_saved() -> bool:
            try:
                files = store.glob("*/identities/*.json")
                return any(
                    last.name.encode() in (decrypt(file, master) if is_encrypted else file.read_bytes())
                    for file in files
                )
            except FileNotFoundError:
                return False

        until(is_saved)
        assert check(lost) == []
    files = (file for file in lost.folder.rglob("*") if file.is_file())
    places = {file.relative_to(lost.folder).parts[0] for file in files if present.secret.encode() in file.read_bytes()}
    assert places == (set() if is_encrypted else {"node-0"})

    with started(tmp_path / "new", has_key=False, **flags) as new:
        request = {"location": store.as_uri()}
        if is_encrypted:
            newest = max(store.glob("*/identities/*.json"))
            plain = newest.with_name(f"{10**9:020}.json")
            plain.write_bytes(decrypt(newest, master))
            # Without the list of tables, nothing proves that the history was encrypted.
            tables = newest.parents[1] / "tables.json"
            hidden = tables.rename(tmp_path / "hidden")
            with pytest.raises(OSError, match="identities is not encrypted"):
                new.admin("/v1/restore-cluster", request)
            hidden.rename(tables)
            assert "it is not encrypted" in str(new.admin("/v1/restore-cluster", request)["warnings"])
            assert not admin.at(new.url("api")).client("iam").list_users()["Users"]
            assert restored(new, "orders") == {}
            new.db.delete_table(TableName="orders")
            until(lambda: not new.db.list_tables()["TableNames"])
            plain.unlink()
        report = new.admin("/v1/restore-cluster", request)
        [repeated] = new.admin("/v1/restore-cluster", request)["warnings"]
        assert "leaves them unchanged" in repeated
        assert restored(new, "orders") == {}
        admin, former, present = (caller.at(new.url("api")) for caller in (admin, former, present))
        assert admin.must("GetResourcePolicy", ResourceArn=arn)["Policy"] == grants[1]
        assert len(admin.client("iam").list_users()["Users"]) == 3
        answers = [code(user.call(*scan)) for user in (former, present)]
        assert answers == ([DENIED, None] if is_encrypted else ["UnrecognizedClientException"] * 2)
        assert "Repeat any revocation" in str(report)
        assert ("create new access keys" in str(report)) != is_encrypted


def test_no_restored_identity_can_take_the_name_of_a_table_that_is_still_to_come(tmp_path: pathlib.Path) -> None:
    names = [f"orders-{number:02}" for number in range(12)]
    with started(tmp_path / "lost", has_key=False) as lost:
        admin, store = Caller(lost.url("api")), lost.folder / "backups"
        for name in names:
            admin.new_table(TableName=name)
            back_up(lost, name)
        user = admin.new_user()
        until(lambda: has_saved(store, user))
    with started(tmp_path / "new", has_key=False) as new, ThreadPoolExecutor(1) as pool:
        iam = admin.at(new.url("api")).client("iam")
        assert not iam.list_users()["Users"] and not new.db.list_tables()["TableNames"]
        restore = pool.submit(new.admin, "/v1/restore-cluster", {"location": store.as_uri()})
        while not restore.done() and not iam.list_users()["Users"]:
            pass
        assert new.db.list_tables()["TableNames"] == names
        restore.result()
        assert iam.list_users()["Users"]


def test_a_backup_without_saved_rights_restores_its_policy_without_effect(tmp_path: pathlib.Path) -> None:
    """That is what `dev` of an earlier release has left."""
    deny = policy(allow("dynamodb:Scan", Effect="Deny", Principal="*"))
    with started(tmp_path / "lost", has_key=False) as lost:
        store = lost.folder / "backups"
        arn = Caller(lost.url("api")).new_table(TableName="orders", ResourcePolicy=deny)["TableArn"]
        back_up(lost, "orders")
        [saved] = until(lambda: list(store.glob("*/identities")))
    shutil.rmtree(saved)
    with started(tmp_path / "new", has_key=False) as new:
        assert "put it again" in str(new.admin("/v1/restore-cluster", {"location": store.as_uri()}))
        assert restored(new, "orders") == {}
        assert new.db.get_resource_policy(ResourceArn=arn)["Policy"] == deny


def test_a_restore_has_the_newest_tags_and_the_rights_of_the_stream(tmp_path: pathlib.Path) -> None:
    def tags(value: str) -> list[Json]:
        return [{"Key": "team", "Value": value}]

    with started(tmp_path / "lost", has_key=False) as lost:
        admin, store = Caller(lost.url("api")), lost.folder / "backups"
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        table = admin.new_table(TableName="orders", Tags=tags("red"), StreamSpecification=stream)
        old = table["LatestStreamArn"]
        back_up(lost, "orders")
        admin.must("TagResource", ResourceArn=table["TableArn"], Tags=tags("blue"))
        admin.must("TagResource", ResourceArn=old, Tags=tags("green"))
        deny = policy(allow("dynamodb:DescribeStream", old, Effect="Deny", Principal="*"))
        admin.must("PutResourcePolicy", ResourceArn=old, Policy=deny)
        last = admin.new_user()
        until(lambda: has_saved(store, last))
    with started(tmp_path / "new", has_key=False) as new:
        new.admin("/v1/restore-cluster", {"location": store.as_uri()})
        assert restored(new, "orders") == {}
        admin = admin.at(new.url("api"))
        arn = admin.must("DescribeTable", TableName="orders")["Table"]["LatestStreamArn"]
        assert admin.must("ListTagsOfResource", ResourceArn=table["TableArn"])["Tags"] == tags("blue")
        assert arn != old and admin.must("ListTagsOfResource", ResourceArn=arn)["Tags"] == tags("green")
        assert code(admin.call("DescribeStream", {"StreamArn": arn})) == DENIED


@pytest.mark.parametrize("has_policy", [True, False])
def test_without_identities_a_restore_has_the_newest_tags_or_warns(tmp_path: pathlib.Path, has_policy: bool) -> None:
    with started(tmp_path / "lost", has_key=False) as lost:
        admin, store = Caller(lost.url("api")), lost.folder / "backups"
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        table = admin.new_table(TableName="orders", Tags=[{"Key": "team", "Value": "red"}], StreamSpecification=stream)
        back_up(lost, "orders")
        admin.must("UntagResource", ResourceArn=table["TableArn"], TagKeys=["team"])
        if has_policy:
            deny = policy(allow("dynamodb:GetRecords", table["LatestStreamArn"], Effect="Deny", Principal="*"))
            admin.must("PutResourcePolicy", ResourceArn=table["LatestStreamArn"], Policy=deny)
            until(lambda: list(store.glob("*/identities/*.json")))
    with started(tmp_path / "new", has_key=False) as new:
        warnings = new.admin("/v1/restore-cluster", {"location": store.as_uri()}).get("warnings")
        assert restored(new, "orders") == {}
        is_outdated = bool(new.db.list_tags_of_resource(ResourceArn=table["TableArn"])["Tags"])
        assert is_outdated == ("tags of these tables come from their backups" in str(warnings)) == (not has_policy)
