"""Point-in-time recovery: the window, restores to any second of it, and the last backup of a deleted table."""

import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import DETECTED
from jobs import (
    NO_SUCH_NAME,
    TIMEOUT,
    Transfers,
    active,
    available,
    every_type,
    export_ended,
    exported_items,
    items_of,
    only_stator,
    recovery,
    restorable,
    second_after,
    settled,
    sorted_items,
    switch_recovery,
    tables,
    until,
    window_start,
)

pytestmark = pytest.mark.endpoints("node")

INDEX = {
    "IndexName": "by-v",
    "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "KEYS_ONLY"},
}
WITH_INDEX = {"GlobalSecondaryIndexes": [INDEX], "extra": [{"AttributeName": "v", "AttributeType": "N"}]}


def item(pk, v):
    return {"pk": {"S": pk}, "v": {"N": str(v)}}


def restore(client, table, target, second=None, **more):
    when = {"RestoreDateTime": second} if second else {"UseLatestRestorableTime": True}
    request = {"SourceTableName": table, "TargetTableName": target, **when, **more}
    return client.restore_table_to_point_in_time(**request)["TableDescription"]


# Each test looks at what came of one of these stories. They mostly wait for the clock, so all are told at once.


def three_states(client, tables):
    """A table that changes in two seconds, between which one passes without a change."""
    told = {"table": tables.make([every_type(pk={"S": "kept"}), item("changed", 0), item("removed", 0)], **WITH_INDEX)}
    table = told["table"]
    settled(client, table)
    told["before"] = client.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]
    told["enabling"] = time.time()
    told["answer"] = switch_recovery(client, table, True)
    told["first"] = window_start(client, table)
    told["states"] = {told["first"]: items_of(client, table)}
    second_after(max(told["first"], int(time.time())))
    for changed in (item("changed", 1), item("added", 1)):
        client.put_item(TableName=table, Item=changed)
    told["quiet"] = second_after(int(time.time()))
    told["states"][told["quiet"]] = items_of(client, table)
    second_after(told["quiet"])
    client.put_item(TableName=table, Item=item("changed", 2))
    client.delete_item(TableName=table, Key={"pk": {"S": "removed"}})
    # A write is in the restores from its own second on.
    told["last"] = int(time.time())
    told["states"][told["last"]] = items_of(client, table)
    restorable(client, table, told["last"] + 1)
    told["answers"] = {second: restore(client, table, tables.new_name(), second) for second in told["states"]}
    told["latest"] = restore(client, table, tables.new_name())
    return told


def transfers(client, tables):
    """Transactions before, in and after two seconds to which the table returns."""
    table = tables.make()
    cuts = []
    with Transfers(client, table) as running:
        switch_recovery(client, table, True)
        second = window_start(client, table)
        for _ in range(2):
            running.more()
            acknowledged = list(running.acknowledged)
            second = second_after(max(second, int(time.time())))
            second_after(second)
            cuts.append((second, acknowledged, list(running.begun)))
    restorable(client, table, second + 1)
    targets = [restore(client, table, tables.new_name(), second)["TableName"] for second, *_ in cuts]
    return running, [(target, *numbers) for target, (_, *numbers) in zip(targets, cuts)]


def off_and_on(client, tables):
    """Recovery that was on, off, and on again."""
    told = {"table": tables.make([item("a", 1)])}
    table = told["table"]
    switch_recovery(client, table, True)
    told["old"] = window_start(client, table)
    restorable(client, table, told["old"])
    told["off"] = switch_recovery(client, table, False)
    told["described off"] = recovery(client, table)
    told["again"] = second_after(int(time.time()))
    switch_recovery(client, table, True)
    told["new"] = window_start(client, table)
    restorable(client, table, told["new"])
    return told


def deletion(client, tables):
    """A table with recovery that is deleted right after a write."""
    table = tables.make([every_type(pk={"S": "old"})], **WITH_INDEX)
    switch_recovery(client, table, True, RecoveryPeriodInDays=1)
    restorable(client, table, window_start(client, table))
    client.put_item(TableName=table, Item=item("new", 1))
    items = items_of(client, table)
    client.delete_table(TableName=table)
    listed = lambda: client.list_backups(TableName=table, BackupType="SYSTEM")["BackupSummaries"]
    (backup,) = until("the last backup", listed)
    return table, items, backup


@pytest.fixture(scope="module")
def told(client, tables):
    """What came of a story."""
    stories = (three_states, transfers, off_and_on, deletion)
    with ThreadPoolExecutor() as pool:
        running = {story: pool.submit(story, client, tables) for story in stories}
        yield lambda story: running[story].result()


def test_recovery_is_off_until_it_is_switched_on(told):
    before = told(three_states)["before"]
    assert before["ContinuousBackupsStatus"] == "ENABLED"
    described = before["PointInTimeRecoveryDescription"]
    assert described["PointInTimeRecoveryStatus"] == "DISABLED"
    assert not {"EarliestRestorableDateTime", "LatestRestorableDateTime"} & set(described)


def test_recovery_is_on_at_once_and_its_window_begins_then(client, told):
    story = told(three_states)
    assert story["answer"]["PointInTimeRecoveryStatus"] == "ENABLED"
    assert story["answer"]["RecoveryPeriodInDays"] == 35
    assert story["enabling"] - 5 <= story["first"] <= story["enabling"] + 60

    def whole_window():
        """The latest time is absent while a partition does not answer."""
        described = recovery(client, story["table"])
        return described if "LatestRestorableDateTime" in described else None

    described = until("a latest time", whole_window)
    earliest, latest = described["EarliestRestorableDateTime"], described["LatestRestorableDateTime"]
    assert earliest <= latest
    assert latest.timestamp() <= time.time()


def test_the_window_grows_with_the_clock(client, told):
    table = told(three_states)["table"]
    before = recovery(client, table)
    now = time.time()
    # With the usual timeout this also says that it trails by less than a minute.
    restorable(client, table, now)
    assert recovery(client, table)["EarliestRestorableDateTime"] == before["EarliestRestorableDateTime"]


@pytest.mark.parametrize("moment", ["first", "quiet", "last"])
def test_a_restore_has_the_state_of_its_second(client, told, moment):
    story = told(three_states)
    second = story[moment]
    answer = story["answers"][second]
    assert answer["TableStatus"] == "CREATING"
    assert answer["RestoreSummary"]["RestoreInProgress"] is True
    assert answer["RestoreSummary"]["SourceTableArn"].endswith(f":table/{story['table']}")
    assert answer["RestoreSummary"]["RestoreDateTime"].timestamp() == second
    active(client, answer["TableName"])
    assert items_of(client, answer["TableName"]) == story["states"][second]


def test_the_three_states_differ(told):
    assert [len(state) for state in told(three_states)["states"].values()] == [3, 4, 3]


def test_a_restore_to_the_latest_time_has_what_was_restorable(client, told):
    story = told(three_states)
    active(client, story["latest"]["TableName"])
    assert items_of(client, story["latest"]["TableName"]) == story["states"][story["last"]]


def test_a_table_restored_to_a_second_has_its_indexes_and_no_recovery(client, told):
    story = told(three_states)
    table = active(client, story["answers"][story["quiet"]]["TableName"])
    name = table["TableName"]
    assert [index["IndexName"] for index in table["GlobalSecondaryIndexes"]] == ["by-v"]
    entries = sorted_items([item("added", 1), item("changed", 1), item("removed", 0)])
    until("all entries", lambda: items_of(client, name, IndexName="by-v") == entries)
    settled(client, name)
    assert recovery(client, name)["PointInTimeRecoveryStatus"] == "DISABLED"


def test_a_restore_by_arn_takes_overrides(client, tables, told):
    story = told(three_states)
    target = tables.new_name()
    client.restore_table_to_point_in_time(
        SourceTableArn=client.describe_table(TableName=story["table"])["Table"]["TableArn"],
        TargetTableName=target,
        RestoreDateTime=story["quiet"],
        BillingModeOverride="PROVISIONED",
        ProvisionedThroughputOverride={"ReadCapacityUnits": 20, "WriteCapacityUnits": 30},
        GlobalSecondaryIndexOverride=[],
    )
    table = active(client, target)
    throughput = table["ProvisionedThroughput"]
    assert (throughput["ReadCapacityUnits"], throughput["WriteCapacityUnits"]) == (20, 30)
    assert not table.get("GlobalSecondaryIndexes")
    assert items_of(client, target) == story["states"][story["quiet"]]


def test_an_export_has_the_state_of_its_second(client, object_store, told):
    story = told(three_states)
    bucket = object_store.new_bucket()
    arn = client.describe_table(TableName=story["table"])["Table"]["TableArn"]
    begun = client.export_table_to_point_in_time(TableArn=arn, S3Bucket=bucket, ExportTime=story["quiet"])
    described = export_ended(client, begun["ExportDescription"]["ExportArn"])
    assert described["ExportTime"].timestamp() == story["quiet"]
    assert exported_items(object_store, described) == story["states"][story["quiet"]]


def test_a_transaction_is_restored_as_a_whole_or_not_at_all(client, told, only_stator):
    running, restored = told(transfers)
    for target, acknowledged, begun in restored:
        active(client, target)
        running.check(target, acknowledged, begun)


def test_off_has_no_window_and_on_begins_a_new_one(client, refused, told, tables):
    story = told(off_and_on)
    for described in (story["off"], story["described off"]):
        assert described["PointInTimeRecoveryStatus"] == "DISABLED"
        assert not {"EarliestRestorableDateTime", "LatestRestorableDateTime"} & set(described)
    assert story["new"] >= story["again"]
    answer = refused(restore, client, story["table"], tables.new_name(), story["old"])
    assert answer.code == "InvalidRestoreTimeException"


def test_a_new_number_of_days_leaves_the_window(client, told):
    table = told(off_and_on)["table"]
    before = recovery(client, table)
    assert switch_recovery(client, table, True, RecoveryPeriodInDays=7)["RecoveryPeriodInDays"] == 7
    described = recovery(client, table)
    assert described["RecoveryPeriodInDays"] == 7
    assert described["EarliestRestorableDateTime"] == before["EarliestRestorableDateTime"]


@pytest.mark.parametrize(("days", "rule"), [(0, "greater than or equal to 1"), (36, "less than or equal to 35")])
def test_a_wrong_number_of_days_is_refused(client, invalid, told, days, rule):
    message = (
        f"{DETECTED}Value '{days}' at 'pointInTimeRecoverySpecification.recoveryPeriodInDays' failed to satisfy "
        f"constraint: Member must have value {rule}"
    )
    specification = {"PointInTimeRecoveryEnabled": True, "RecoveryPeriodInDays": days}
    table = told(off_and_on)["table"]
    invalid(message, client.update_continuous_backups, TableName=table, PointInTimeRecoverySpecification=specification)


@pytest.mark.parametrize("offset", [-3600, 3600], ids=["past", "future"])
def test_a_time_outside_the_window_is_refused(client, refused, tables, told, offset):
    story = told(three_states)
    table, target = story["table"], tables.new_name()
    answer = refused(restore, client, table, target, story["first"] + offset)
    assert answer.code == "InvalidRestoreTimeException"
    quoted = "'[^']+'"
    pattern = f"RestoreDateTime {quoted} must be within .*{quoted} and .*{quoted} for table '{table}'"
    assert re.fullmatch(pattern, answer.message), answer.message
    assert refused(client.describe_table, TableName=target).code == "ResourceNotFoundException"


def test_a_restore_without_recovery_or_into_a_table_is_refused(client, refused, tables, told):
    table, target = told(three_states)["table"], tables.new_name()
    off = tables.make()
    answer = refused(restore, client, off, target)
    told_off = f"Point in time recovery is not enabled for table '{off}'"
    assert (answer.code, answer.message) == ("PointInTimeRecoveryUnavailableException", told_off)
    assert refused(restore, client, NO_SUCH_NAME, target).code == "TableNotFoundException"
    assert refused(client.describe_table, TableName=target).code == "ResourceNotFoundException"
    for taken in (table, off):
        answer = refused(restore, client, table, taken)
        assert (answer.code, answer.message) == ("TableAlreadyExistsException", f"Table already exists: {taken}")


def test_a_deleted_table_leaves_a_last_backup(client, told, tables):
    table, items, backup = told(deletion)
    assert backup["BackupName"] == f"{table}$DeletedTableBackup"
    assert backup["BackupType"] == "SYSTEM"
    kept = backup["BackupExpiryDateTime"] - backup["BackupCreationDateTime"]
    assert abs(kept.total_seconds() - 35 * 24 * 60 * 60) <= TIMEOUT
    assert client.list_backups(TableName=table)["BackupSummaries"] == []
    available(client, backup["BackupArn"])
    target = tables.new_name()
    client.restore_table_from_backup(TargetTableName=target, BackupArn=backup["BackupArn"])
    active(client, target)
    assert items_of(client, target) == items
    assert len(items) == 2
