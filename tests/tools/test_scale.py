"""Quotas, table classes, item counts, and work that spreads over the nodes."""

import base64
import os
import pathlib
from collections.abc import Iterator
from typing import Any

import pytest
from botocore.exceptions import ClientError
from harness import free_ports
from regions import Region, until
from scale_support import KEY, back_up, cluster, finish_import, start_import, write_files

pytestmark = pytest.mark.extended

TEXT = "to be or not to be " * 10_000


def ports() -> Iterator[int]:
    while True:
        yield from free_ports(5)


def units(read: int) -> dict[str, Any]:
    return {"ProvisionedThroughput": {"ReadCapacityUnits": read, "WriteCapacityUnits": 1}}


def size_of(region: Region, table: str, node: int = 0) -> tuple[int, int]:
    described = region.client(node=node).describe_table(TableName=table)["Table"]
    return described["ItemCount"], described["TableSizeBytes"]


def test_the_owner_sets_the_quotas_and_the_sum_of_the_account_is_enforced(tmp_path: pathlib.Path) -> None:
    quotas = {"STATOR_QUOTA_TABLES": "2", "STATOR_QUOTA_TABLE_UNITS": "90000", "STATOR_QUOTA_ACCOUNT_UNITS": "100000"}
    with cluster(tmp_path / "one", ports(), 1, 0, **quotas) as region:
        db = region.client(attempts=1)
        limits = db.describe_limits()
        assert (limits["TableMaxReadCapacityUnits"], limits["AccountMaxWriteCapacityUnits"]) == (90_000, 100_000)
        with pytest.raises(ClientError, match="Per table maximum: 90000"):
            db.create_table(TableName="first", **KEY, **units(90_001))
        db.create_table(TableName="first", **KEY, **units(90_000))
        with pytest.raises(ClientError, match=r"reserved by the account: 90000\. Limit: 100000\. Requested: 10001"):
            db.create_table(TableName="second", **KEY, **units(10_001))
        db.create_table(TableName="second", **KEY, **units(10_000))
        with pytest.raises(ClientError, match="ReadCapacityUnits limit to be exceeded"):
            db.update_table(TableName="second", **units(10_001))
        with pytest.raises(ClientError, match="limit of 2 tables"):
            db.create_table(TableName="third", BillingMode="PAY_PER_REQUEST", **KEY)
        target = {"ServiceNamespace": "dynamodb", "ScalableDimension": "dynamodb:table:ReadCapacityUnits"}
        scaling = region.client("application-autoscaling")
        scaling.register_scalable_target(ResourceId="table/first", MinCapacity=50_000, MaxCapacity=90_000, **target)

        # Above a lowered quota a table may shrink, but not exceed what it had.
        region.kill(0)
        region.environment = {"STATOR_QUOTA_TABLE_UNITS": "5", "STATOR_QUOTA_ACCOUNT_UNITS": "5"}
        region.start(0)
        until(region.is_ready)
        db = region.client(attempts=1)
        db.update_table(TableName="second", **units(9_000))
        with pytest.raises(ClientError, match="above the per table maximum"):
            db.update_table(TableName="second", **units(10_001))
        more_writes = {"ReadCapacityUnits": 9_000, "WriteCapacityUnits": 6}
        with pytest.raises(ClientError, match="above the per table maximum"):
            db.update_table(TableName="second", ProvisionedThroughput=more_writes)


def logged_bytes(region: Region) -> int:
    """A segment of the log begins as zeros."""
    return sum(
        len(segment.read_bytes().replace(b"\0", b"")) for segment in (region.folder / "node-0/log").glob("*.log")
    )


@pytest.mark.parametrize(("encrypts", "allows", "compresses"), [(0, "false", 1), (1, "false", 0), (1, "true", 1)])
def test_infrequent_access_compresses_but_before_encryption_only_on_request(
    tmp_path: pathlib.Path, encrypts: int, allows: str, compresses: int
) -> None:
    environment = {"STATOR_COMPRESS_BEFORE_ENCRYPTION": allows}
    if encrypts:
        (tmp_path / "key").write_bytes(base64.b64encode(os.urandom(32)))
        environment["STATOR_MASTER_KEY_FILE"] = str(tmp_path / "key")
    with cluster(tmp_path / "one", ports(), 1, 0, **environment) as region:
        until(lambda: not encrypts or region.admin("/v1/cluster")["encryption"]["state"].lower() == "on")
        index = {"IndexName": "all", "KeySchema": KEY["KeySchema"], "Projection": {"ProjectionType": "ALL"}}
        region.create_table("texts", TableClass="STANDARD_INFREQUENT_ACCESS", GlobalSecondaryIndexes=[index])
        region.put("texts", "a", TEXT)
        until(lambda: region.items("texts", IndexName="all") == {"a": TEXT})
        assert (logged_bytes(region) < len(TEXT) / 2) == compresses
        region.db.update_table(TableName="texts", TableClass="STANDARD")
        region.db.restore_table_from_backup(TargetTableName="copy", BackupArn=back_up(region, "texts"))
        until(lambda: region.db.describe_table(TableName="copy")["Table"]["TableStatus"] == "ACTIVE")
        assert region.items("texts") == region.items("copy") == {"a": TEXT}


def test_a_table_that_gets_the_class_has_its_items_compressed(tmp_path: pathlib.Path) -> None:
    with cluster(tmp_path / "one", ports(), 1) as region:
        region.create_table("texts")
        # Hexadecimal digits shrink to a little more than half.
        items = {str(key): os.urandom(50_000).hex() for key in range(10)}
        for key, value in items.items():
            region.put("texts", key, value)
        before = logged_bytes(region)
        region.db.update_table(TableName="texts", TableClass="STANDARD_INFREQUENT_ACCESS")
        until(lambda: logged_bytes(region) - before > 500_000)
        assert region.items("texts") == items
        until(lambda: size_of(region, "texts") == (10, 1_000_040))
        assert logged_bytes(region) - before < 700_000


def loaders(region: Region, job: str) -> int:
    """How many nodes have loaded a part for another."""
    logs = (log.read_text().splitlines() for log in region.folder.glob("*.log"))
    return sum(any("loaded a part" in line and job in line for line in lines) for lines in logs)


def test_an_import_and_a_restore_spread_over_the_nodes_and_every_node_counts_the_items(tmp_path: pathlib.Path) -> None:
    with cluster(tmp_path / "four", ports(), 4, STATOR_PARTITION_WINDOW_SECONDS="4") as region:
        files = write_files(region, "input", 400, 25_000, 100)
        repeated = (files / f"{0:012}.csv").read_text().splitlines()[:8]
        (files / "repeated.csv").write_text("\n".join(repeated))
        assert finish_import(region, start_import(region, "input", "first")) == 407
        region.db.restore_table_from_backup(TargetTableName="second", BackupArn=back_up(region, "first"))
        until(lambda: region.db.describe_table(TableName="second")["Table"]["TableStatus"] == "ACTIVE")
        assert loaders(region, "import") >= 2 and loaders(region, "restore") >= 2
        assert region.items("second") == region.items("first")
        region.put("first", "new", "value")
        until(lambda: {size_of(region, "first", node) for node in range(4)} == {(401, 400 * 25_000 + 11)})


@pytest.mark.long
def test_an_import_survives_the_loss_of_a_node_that_loads_its_files(tmp_path: pathlib.Path) -> None:
    with cluster(tmp_path / "three", ports(), 3) as region:
        write_files(region, "input", 4_000, 25_000, 100)
        leader = region.admin("/v1/cluster")["groups"][0]["leader"]
        victim = 2 if leader == "node-1" else 1
        arn = start_import(region, "input", "first")
        until(lambda: "loaded a part" in (region.folder / f"node-{victim}.log").read_text())
        region.kill(victim)
        assert finish_import(region, arn, 300) == 4_000
        assert len(region.items("first")) == 4_000
