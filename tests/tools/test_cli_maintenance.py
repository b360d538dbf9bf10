"""`stator raise-formats`, `pack`, `backup-store` and `trim-stream`.

Commands for several nodes are in test_cli_cluster.py.
"""

import pathlib
import shutil
import subprocess

from cli_support import Stator, dev_node, eventually
from conftest import ROOT, conformance
from harness import DevNode, files_in


def test_formats_are_raised_only_with_consent(tmp_path: pathlib.Path) -> None:
    archive = ROOT / "storage-node/tests/fixtures/volume-008d308.tar.gz"
    subprocess.run(["tar", "-xzf", archive], cwd=tmp_path, check=True)
    with DevNode(tmp_path, data="volume-008d308") as node:
        stator = Stator("--endpoint", node.url, "--region", "us-east-1")
        assert f"stator --endpoint {node.url} raise-formats" in stator("status", code=None).out
        assert "add --yes to raise the format level from 1 to" in stator("raise-formats", code=1).err
        assert "not level 99" in stator("raise-formats", "--level=99", code=1).err
        assert stator.json("status", code=None)["cluster"]["formatLevel"] == 1
        assert "writes formats of level 2;" in stator("raise-formats", "--level=2", "--yes").out
        vectors = ("create-table", "docs", "id", "--vector-index=similar=v,2")
        assert "Format level 4" in stator(*vectors, code=1).err
        assert "older programs refuse" in stator("raise-formats", "--yes").out
        stator(*vectors)
        assert "the newest that its nodes know" in stator("raise-formats").out


def test_a_table_that_an_earlier_release_has_spread_is_packed_with_its_items(tmp_path: pathlib.Path) -> None:
    archive = ROOT / "storage-node/tests/fixtures/volume-level-4.tar.gz"
    subprocess.run(["tar", "-xzf", archive], cwd=tmp_path, check=True)
    with DevNode(tmp_path, "--partition-window-seconds=20", data="volume-level-4") as node:
        stator, client = Stator("--endpoint", node.url, "--region", "us-east-1"), conformance.make_client(node.url)
        table = client.list_tables()["TableNames"][0]
        items = client.scan(TableName=table)["Items"]
        said = stator("pack", table).out.splitlines()
        assert said[0].startswith(f"{table} is in 4 groups") and said[-1] == f"{table} is packed into one group"
        assert items and client.scan(TableName=table)["Items"] == items
        assert "absent" in stator("pack", "absent", code=1).err


def test_a_check_of_the_backup_store_misses_a_lost_backup(tmp_path: pathlib.Path) -> None:
    with dev_node(tmp_path / "node") as url:
        stator, client = Stator("--endpoint", url), conformance.make_client(url)
        table = conformance.create_table(client)
        stator("put", table, "pk=a")
        stator("backup", table)
        eventually(lambda: client.list_backups()["BackupSummaries"][0]["BackupStatus"] == "AVAILABLE")
        done = stator("backup-store", "check", "--contents")
        assert done.out == "The store has every file, with the right checksum\n"
        assert "continues if you stop" in done.err
        assert "needs no new history" in stator("backup-store", "begin-history", code=1).err
        (manifest,) = files_in(tmp_path / "node", "backup.json")
        shutil.rmtree(manifest.parent)
        assert stator("backup-store", "check", code=3).out.endswith("the check is complete, with warnings\n")


def test_a_last_backup_is_abandoned_only_with_consent(node: str) -> None:
    abandon = Stator("--endpoint", node, "backup-store", "abandon-last-backup")
    assert "add --yes to delete" in abandon("never-made", code=1).err
    assert "not a valid name" in abandon("../check", "--yes", code=1).err
    assert "No deleted table named never-made" in abandon("never-made", "--yes", code=1).err


def test_a_stream_is_trimmed_only_with_consent_and_after_its_readers_are_named(tmp_path: pathlib.Path) -> None:
    with dev_node(tmp_path / "node") as url:
        stator, client = Stator("--endpoint", url), conformance.make_client(url)
        streams = conformance.client_of(url, conformance.REGION, "dynamodbstreams")
        table = conformance.create_table(
            client, StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        )
        for number in range(3):
            client.put_item(TableName=table, Item={"pk": {"S": "a"}, "text": {"S": str(number) * 100_000}})
        stream = client.describe_table(TableName=table)["Table"]["LatestStreamArn"]

        def records(limit: int) -> int:
            count = 0
            for shard in streams.describe_stream(StreamArn=stream)["StreamDescription"]["Shards"]:
                start = {"StreamArn": stream, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
                iterator = streams.get_shard_iterator(**start)["ShardIterator"]
                count += len(streams.get_records(ShardIterator=iterator, Limit=limit)["Records"])
            return count

        assert records(1) == 1
        assert "These readers may lose records" in stator("trim-stream", table, "--keep=0s", "--dry-run").out
        assert "add --yes to delete" in stator("trim-stream", table, "--keep=0s", code=1).err
        nothing = stator("trim-stream", table, "--keep=1h", "--yes").out
        assert "removed 0 B of records; no record is that old, so try a shorter --keep" in nothing
        assert records(10) == 3
        assert "removed 29" in stator("trim-stream", table, "--keep=0s", "--yes").out
        assert records(10) == 0
        assert stator("get", table, "pk=a").out.count("2") == 100_000
        assert "absent" in stator("trim-stream", "absent", "--keep=0s", "--yes", code=1).err
        assert "Raft log" in eventually(lambda: stator("status", "--space", code=None).out.partition("FULL IN")[2])
