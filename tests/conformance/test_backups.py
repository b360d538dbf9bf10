"""CreateBackup, DescribeBackup, ListBackups, DeleteBackup and RestoreTableFromBackup."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import DETECTED
from jobs import (
    ID,
    NO_SUCH_NAME,
    Transfers,
    active,
    as_json,
    available,
    back_up,
    begin_import,
    every_type,
    export_ended,
    import_ended,
    items_of,
    only_stator,
    recovery,
    refused_or_active,
    settled,
    switch_recovery,
    tables,
    until,
)
from test_all_operations import call
from test_clients import command_line
from test_ttl import own_node

pytestmark = pytest.mark.endpoints("node")

BY_TEXT = {
    "IndexName": "by-text",
    "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
    "Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["text", "n"]},
}
BY_NUMBER = {
    "IndexName": "by-number",
    "KeySchema": [{"AttributeName": "n", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}
LOCAL = {
    "IndexName": "local",
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "l", "KeyType": "RANGE"}],
    "Projection": {"ProjectionType": "KEYS_ONLY"},
}
UNITS = {"ReadCapacityUnits": 20, "WriteCapacityUnits": 30}
INDEX_UNITS = {"ReadCapacityUnits": 3, "WriteCapacityUnits": 4}


def rich_items():
    """All types, an item near the greatest size, and some hundred that are in all indexes."""
    yield every_type(pk={"S": "every"}, sk={"S": "type"})
    yield {"pk": {"S": "large"}, "sk": {"S": "a"}, "text": {"S": "x" * 400_000}}
    for number in range(300):
        yield {
            "pk": {"S": f"p{number % 40}"},
            "sk": {"S": f"s{number}"},
            "g": {"S": f"g{number % 3}"},
            "n": {"N": str(number % 7)},
            "l": {"S": f"l{1000 - number}"},
            "text": {"S": "t" * (number % 50)},
        }


@pytest.fixture(scope="module")
def sources(client, tables):
    """Tables to back up: one with everything, one for each other type of keys, and an empty one."""
    rich = tables.make(
        rich_items(),
        sort_key="S",
        extra=[{"AttributeName": name, "AttributeType": kind} for name, kind in (("g", "S"), ("n", "N"), ("l", "S"))],
        GlobalSecondaryIndexes=[BY_TEXT, BY_NUMBER],
        LocalSecondaryIndexes=[LOCAL],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        DeletionProtectionEnabled=True,
        Tags=[{"Key": "of", "Value": "source"}],
    )
    lifetime = {"Enabled": True, "AttributeName": "expires"}
    client.update_time_to_live(TableName=rich, TimeToLiveSpecification=lifetime)
    switch_recovery(client, rich, True)
    numbers = tables.make(
        ({"pk": {"N": str(n % 2)}, "sk": {"N": text}} for n, text in enumerate(("-1E-5", "-20", "0", "3", "1E20"))),
        partition_key="N",
        sort_key="N",
        BillingMode="PROVISIONED",
        ProvisionedThroughput=UNITS,
    )
    blobs = tables.make(
        ({"pk": {"B": b"\x00"}, "sk": {"B": bytes([n, 255 - n])}} for n in range(0, 256, 15)),
        partition_key="B",
        sort_key="B",
    )
    yield {"rich": rich, "numbers": numbers, "blobs": blobs, "empty": tables.make()}
    client.update_table(TableName=rich, DeletionProtectionEnabled=False)


@pytest.fixture(scope="module")
def backups(client, sources, back_up):
    """A backup of each source, and one each for the tests that use it up."""
    labels = {**{name: name for name in sources}, "to delete": "empty", "to delete in use": "rich"}
    arns = {label: back_up(sources[source]) for label, source in labels.items()}
    for arn in arns.values():
        available(client, arn)
    return arns


RESTORES = {
    "rich": ("rich", {}),
    "numbers": ("numbers", {}),
    "blobs": ("blobs", {}),
    "empty": ("empty", {}),
    "without indexes": ("rich", {"GlobalSecondaryIndexOverride": [], "LocalSecondaryIndexOverride": []}),
    "provisioned": (
        "rich",
        {
            "BillingModeOverride": "PROVISIONED",
            "ProvisionedThroughputOverride": UNITS,
            "GlobalSecondaryIndexOverride": [{**BY_NUMBER, "ProvisionedThroughput": INDEX_UNITS}],
        },
    ),
    "on demand": (
        "numbers",
        {
            "BillingModeOverride": "PAY_PER_REQUEST",
            "OnDemandThroughputOverride": {"MaxReadRequestUnits": 100, "MaxWriteRequestUnits": 200},
        },
    ),
}


@pytest.fixture(scope="module")
def restores(client, tables, backups):
    """What each restore was answered. All are begun at once."""
    answers = {}
    for label, (source, overrides) in RESTORES.items():
        answer = client.restore_table_from_backup(
            TargetTableName=tables.new_name(), BackupArn=backups[source], **overrides
        )
        answers[label] = answer["TableDescription"]
    return answers


@pytest.fixture
def restored(client, restores):
    """The description of a restored table."""
    return lambda label: active(client, restores[label]["TableName"])


def test_a_backup_is_answered_at_once(client, sources, back_up):
    began = time.time()
    table = sources["empty"]
    settled(client, table)
    details = client.create_backup(TableName=table, BackupName="a.b_c-1")["BackupDetails"]
    assert details["BackupName"] == "a.b_c-1"
    assert details["BackupStatus"] in ("CREATING", "AVAILABLE")
    assert details["BackupType"] == "USER"
    assert re.search(f":table/{table}/backup/{ID}$", details["BackupArn"])
    assert abs(details["BackupCreationDateTime"].timestamp() - began) < 60
    assert "BackupExpiryDateTime" not in details
    available(client, details["BackupArn"])
    client.delete_backup(BackupArn=details["BackupArn"])


def test_a_backup_describes_its_table(client, sources, backups):
    table = client.describe_table(TableName=sources["rich"])["Table"]
    described = available(client, backups["rich"])
    assert described["BackupDetails"]["BackupArn"] == backups["rich"]
    assert described["BackupDetails"]["BackupSizeBytes"] > 0
    source = described["SourceTableDetails"]
    for member in ("TableName", "TableId", "TableArn", "KeySchema"):
        assert source[member] == table[member]
    assert source["TableCreationDateTime"] == table["CreationDateTime"]
    assert source["BillingMode"] == "PAY_PER_REQUEST"
    features = described["SourceTableFeatureDetails"]
    for member, made in (("GlobalSecondaryIndexes", [BY_TEXT, BY_NUMBER]), ("LocalSecondaryIndexes", [LOCAL])):
        assert indexes(features, member) == indexes({member: made}, member)
    numbers = available(client, backups["numbers"])["SourceTableDetails"]
    assert numbers["BillingMode"] == "PROVISIONED"
    assert units(numbers["ProvisionedThroughput"]) == units(UNITS)


def units(throughput):
    return throughput["ReadCapacityUnits"], throughput["WriteCapacityUnits"]


def indexes(described, member):
    """Name, keys and projection of each index."""
    found = {}
    for index in described.get(member, []):
        projection = index["Projection"]
        projected = (projection["ProjectionType"], sorted(projection.get("NonKeyAttributes", [])))
        found[index["IndexName"]] = (index["KeySchema"], projected)
    return found


def definitions(table):
    return {defined["AttributeName"]: defined["AttributeType"] for defined in table["AttributeDefinitions"]}


@pytest.fixture(scope="module")
def eight(client, sources, back_up):
    """The ARNs of eight backups with one name, asked for at once."""
    with ThreadPoolExecutor(8) as pool:
        arns = list(pool.map(lambda _: back_up(sources["blobs"], "same-name"), range(8)))
    for arn in arns:
        available(client, arn)
    return arns


def test_names_of_backups_are_not_unique(client, eight):
    assert len(set(eight)) == 8
    for arn in eight:
        assert client.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupName"] == "same-name"


def test_backups_are_listed_in_pages(client, sources, eight):
    seen, start = [], {}
    while True:
        page = client.list_backups(TableName=sources["blobs"], Limit=3, **start)
        assert len(page["BackupSummaries"]) <= 3
        seen += page["BackupSummaries"]
        if "LastEvaluatedBackupArn" not in page:
            break
        start = {"ExclusiveStartBackupArn": page["LastEvaluatedBackupArn"]}
    arns = [entry["BackupArn"] for entry in seen]
    assert len(set(arns)) == len(arns)
    assert set(eight) <= set(arns)
    table = client.describe_table(TableName=sources["blobs"])["Table"]
    for entry in seen:
        assert {member: entry[member] for member in ("TableName", "TableId", "TableArn")} == {
            member: table[member] for member in ("TableName", "TableId", "TableArn")
        }
        assert (entry["BackupStatus"], entry["BackupType"]) == ("AVAILABLE", "USER")
        assert {"BackupName", "BackupCreationDateTime", "BackupSizeBytes"} <= set(entry)


def test_backups_are_listed_by_type(client, sources, eight):
    def listed(**of):
        answer = client.list_backups(TableName=sources["blobs"], **of)
        return {entry["BackupArn"] for entry in answer["BackupSummaries"]}

    assert set(eight) <= listed() == listed(BackupType="USER") == listed(BackupType="ALL")
    assert listed(BackupType="SYSTEM") == set()


def test_a_range_of_time_has_its_beginning_and_not_its_end(endpoint, sources, eight):
    # boto3 sends whole seconds only.
    def listed(**bounds):
        body = json.dumps({"TableName": sources["blobs"], **bounds})
        answer = json.loads(call(endpoint, "DynamoDB_20120810.ListBackups", body).content)
        return {entry["BackupArn"]: entry["BackupCreationDateTime"] for entry in answer["BackupSummaries"]}

    everything = listed()
    moment = everything[eight[3]]
    assert listed(TimeRangeLowerBound=moment) == {arn: at for arn, at in everything.items() if at >= moment}
    assert listed(TimeRangeUpperBound=moment) == {arn: at for arn, at in everything.items() if at < moment}


def test_a_missing_table_has_no_backups_and_gets_none(client, refused):
    assert client.list_backups(TableName=NO_SUCH_NAME)["BackupSummaries"] == []
    specification = {"PointInTimeRecoveryEnabled": True}
    for request, more in (
        (client.create_backup, {"BackupName": "any"}),
        (client.describe_continuous_backups, {}),
        (client.update_continuous_backups, {"PointInTimeRecoverySpecification": specification}),
    ):
        answer = refused(request, TableName=NO_SUCH_NAME, **more)
        assert (answer.code, answer.message) == ("TableNotFoundException", f"Table not found: {NO_SUCH_NAME}")
    assert client.list_backups(TableName=NO_SUCH_NAME)["BackupSummaries"] == []


@pytest.mark.parametrize(
    ("name", "rule"),
    [
        ("ab", "have length greater than or equal to 3"),
        ("a" * 256, "have length less than or equal to 255"),
        ("a b", "satisfy regular expression pattern: [a-zA-Z0-9_.-]+"),
    ],
    ids=["short", "long", "blank"],
)
def test_a_wrong_name_is_refused(client, invalid, sources, name, rule):
    message = f"{DETECTED}Value '{name}' at 'backupName' failed to satisfy constraint: Member must {rule}"
    invalid(message, client.create_backup, TableName=sources["empty"], BackupName=name)


def test_of_six_simultaneous_deletions_one_succeeds(client, sources, backups):
    arn = backups["to delete"]

    def delete(_):
        try:
            return client.delete_backup(BackupArn=arn)["BackupDescription"]
        except client.exceptions.BackupNotFoundException as refusal:
            assert refusal.response["Error"]["Message"] == f"Backup not found: {arn}"
            return None

    with ThreadPoolExecutor(6) as pool:
        (deleted,) = [answer for answer in pool.map(delete, range(6)) if answer]
    assert deleted["BackupDetails"]["BackupArn"] == arn
    assert deleted["BackupDetails"]["BackupStatus"] == "DELETED"
    assert deleted["SourceTableDetails"]["TableName"] == sources["empty"]

    def gone():
        try:
            described = client.describe_backup(BackupArn=arn)["BackupDescription"]
        except client.exceptions.BackupNotFoundException as refusal:
            return refusal.response["Error"]["Message"] == f"Backup not found: {arn}"
        assert described["BackupDetails"]["BackupStatus"] == "DELETED"
        return False

    until("backup gone", gone)
    listed = client.list_backups(TableName=sources["empty"])["BackupSummaries"]
    assert arn not in [entry["BackupArn"] for entry in listed]


def test_a_backup_is_not_deleted_while_it_is_restored(client, sources, tables, backups):
    arn, target = backups["to delete in use"], tables.new_name()
    client.restore_table_from_backup(TargetTableName=target, BackupArn=arn)
    try:
        client.delete_backup(BackupArn=arn)
    except client.exceptions.BackupInUseException as refusal:
        assert refusal.response["Error"]["Message"] == f"Backup is being used to restore table: {arn}"
        assert available(client, arn)
        active(client, target)
        client.delete_backup(BackupArn=arn)
    else:
        # The restore was quicker.
        assert client.describe_table(TableName=target)["Table"]["TableStatus"] == "ACTIVE"
    assert items_of(client, target) == items_of(client, sources["rich"])


def test_backups_have_no_tags(client, refused, backups):
    tags = [{"Key": "a", "Value": "b"}]
    assert refused(client.tag_resource, ResourceArn=backups["empty"], Tags=tags).code == "ValidationException"


def test_a_restore_is_answered_at_once(restores, backups):
    answer = restores["rich"]
    assert answer["TableStatus"] == "CREATING"
    summary = answer["RestoreSummary"]
    assert (summary["SourceBackupArn"], summary["RestoreInProgress"]) == (backups["rich"], True)
    assert "RestoreDateTime" in summary


def test_a_table_has_no_tags_while_it_is_restored(client, tables, backups):
    target = tables.new_name()
    made = client.restore_table_from_backup(TargetTableName=target, BackupArn=backups["rich"])["TableDescription"]
    tags = {"ResourceArn": made["TableArn"], "Tags": [{"Key": "a", "Value": "b"}]}
    refused_or_active(client, target, "ResourceNotFoundException", client.tag_resource, **tags)
    active(client, target)
    client.tag_resource(**tags)


@pytest.mark.parametrize("label", ["rich", "numbers", "blobs", "empty"])
def test_a_restored_table_is_like_its_source(client, sources, restored, label):
    table, source = restored(label), client.describe_table(TableName=sources[label])["Table"]
    assert items_of(client, table["TableName"]) == items_of(client, sources[label])
    assert table["TableId"] != source["TableId"]
    assert table["KeySchema"] == source["KeySchema"]
    assert definitions(table) == definitions(source)
    assert units(table["ProvisionedThroughput"]) == units(source["ProvisionedThroughput"])
    mode = lambda described: described.get("BillingModeSummary", {}).get("BillingMode", "PROVISIONED")
    assert mode(table) == mode(source)
    for member in ("GlobalSecondaryIndexes", "LocalSecondaryIndexes"):
        assert indexes(table, member) == indexes(source, member)


@pytest.mark.parametrize("index", ["by-text", "by-number", "local"])
def test_the_indexes_of_a_restored_table_have_its_items(client, sources, restored, index):
    expected = items_of(client, sources["rich"], IndexName=index)
    assert len(expected) == 300
    target = restored("rich")["TableName"]
    until("all entries", lambda: items_of(client, target, IndexName=index) == expected)


def test_a_restored_table_keeps_the_order_of_its_sort_keys(client, sources, restored):
    for label, key in (("numbers", {"N": "0"}), ("blobs", {"B": b"\x00"})):
        query = {"KeyConditionExpression": "pk = :pk", "ExpressionAttributeValues": {":pk": key}}
        items = client.query(TableName=restored(label)["TableName"], **query)["Items"]
        assert items == client.query(TableName=sources[label], **query)["Items"]
        assert len(items) > 2


def test_what_is_not_restored_is_at_its_default(client, refused, restored):
    table = restored("rich")
    name, arn = table["TableName"], table["TableArn"]
    assert "RestoreSummary" not in table
    assert client.list_tags_of_resource(ResourceArn=arn)["Tags"] == []
    assert not {"StreamSpecification", "LatestStreamArn", "LatestStreamLabel"} & set(table)
    lifetime = client.describe_time_to_live(TableName=name)["TimeToLiveDescription"]
    assert lifetime["TimeToLiveStatus"] == "DISABLED"
    assert not table.get("DeletionProtectionEnabled")
    assert recovery(client, name)["PointInTimeRecoveryStatus"] == "DISABLED"
    assert refused(client.get_resource_policy, ResourceArn=arn).code == "PolicyNotFoundException"
    assert table.get("Replicas", []) == []


def test_a_restore_can_leave_out_indexes(client, sources, restored):
    table = restored("without indexes")
    assert not table.get("GlobalSecondaryIndexes") and not table.get("LocalSecondaryIndexes")
    assert definitions(table) == {"pk": "S", "sk": "S"}
    assert items_of(client, table["TableName"]) == items_of(client, sources["rich"])


def test_a_restore_can_change_the_throughput(restored):
    provisioned = restored("provisioned")
    assert provisioned.get("BillingModeSummary", {}).get("BillingMode", "PROVISIONED") == "PROVISIONED"
    assert units(provisioned["ProvisionedThroughput"]) == units(UNITS)
    (index,) = provisioned["GlobalSecondaryIndexes"]
    assert index["IndexName"] == "by-number"
    assert units(index["ProvisionedThroughput"]) == units(INDEX_UNITS)
    on_demand = restored("on demand")
    assert on_demand["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST"
    assert on_demand["OnDemandThroughput"] == {"MaxReadRequestUnits": 100, "MaxWriteRequestUnits": 200}


def test_a_restore_can_encrypt(client, tables, backups, local_settings):
    target = tables.new_name()
    client.restore_table_from_backup(
        TargetTableName=target,
        BackupArn=backups["empty"],
        SSESpecificationOverride={"Enabled": True, "SSEType": "KMS"},
    )
    described = active(client, target)["SSEDescription"]
    assert (described["Status"], described["SSEType"]) == ("ENABLED", "KMS")
    assert re.fullmatch("arn:aws:kms:[^:]+:[0-9]{12}:key/[0-9a-f-]{36}", described["KMSMasterKeyArn"])


@pytest.mark.parametrize(
    "override",
    [
        {"GlobalSecondaryIndexOverride": [{**BY_NUMBER, "Projection": {"ProjectionType": "KEYS_ONLY"}}]},
        {"GlobalSecondaryIndexOverride": [{**BY_NUMBER, "KeySchema": BY_TEXT["KeySchema"]}]},
        {"LocalSecondaryIndexOverride": [{**LOCAL, "Projection": {"ProjectionType": "ALL"}}]},
    ],
    ids=["other attributes", "other keys", "other local attributes"],
)
def test_a_restore_adds_no_index(client, refused, tables, backups, override):
    target = tables.new_name()
    answer = refused(
        client.restore_table_from_backup, TargetTableName=target, BackupArn=backups["rich"], **override
    )
    assert answer.code == "ValidationException"
    assert refused(client.describe_table, TableName=target).code == "ResourceNotFoundException"


def test_a_restore_looks_at_the_arn_then_at_the_backup_then_at_the_target(client, refused, sources, tables, backups):
    arn, taken, free = backups["rich"], sources["rich"], tables.new_name()
    folder = arn.rsplit("/", 1)[0]
    unknown = f"{folder}/01489602797149-73d8d5bc"
    restore = lambda target, arn: refused(client.restore_table_from_backup, TargetTableName=target, BackupArn=arn)
    for target in (taken, free):
        assert restore(target, f"{folder}/no-id").code == "ValidationException"
        answer = restore(target, unknown)
        assert (answer.code, answer.message) == ("BackupNotFoundException", f"Backup not found: {unknown}")
    answer = restore(taken, arn)
    assert (answer.code, answer.message) == ("TableAlreadyExistsException", f"Table already exists: {taken}")
    assert refused(client.describe_table, TableName=free).code == "ResourceNotFoundException"


def test_a_backup_of_another_account_may_not_be_restored(client, refused):
    arn = "arn:aws:dynamodb:us-east-1:111122223333:table/abc/backup/01489602797149-73d8d5bc"
    answer = refused(client.restore_table_from_backup, TargetTableName="foreign", BackupArn=arn)
    assert answer.code == "AccessDeniedException"


def test_an_unknown_backup_is_neither_described_nor_deleted(client, refused, backups):
    unknown = backups["rich"].rsplit("/", 1)[0] + "/01489602797149-73d8d5bc"
    for request in (client.describe_backup, client.delete_backup):
        answer = refused(request, BackupArn=unknown)
        assert (answer.code, answer.message) == ("BackupNotFoundException", f"Backup not found: {unknown}")


@pytest.mark.endpoints("node", "cache")
def test_a_backup_outlives_its_table_and_restores_under_its_name(client, tables, back_up):
    key = {"pk": {"S": "a"}}
    name = tables.make([{**key, "v": {"N": "1"}}])
    arn = back_up(name)
    available(client, arn)
    client.put_item(TableName=name, Item={**key, "v": {"N": "2"}})
    # A cache has the item from here on. A replica may be a moment behind.
    until("the new value", lambda: client.get_item(TableName=name, Key=key)["Item"]["v"] == {"N": "2"})
    client.delete_table(TableName=name)
    client.get_waiter("table_not_exists").wait(TableName=name, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})
    assert [entry["BackupArn"] for entry in client.list_backups(TableName=name)["BackupSummaries"]] == [arn]
    client.restore_table_from_backup(TargetTableName=name, BackupArn=arn)
    active(client, name)
    for consistent in (False, True):
        item = client.get_item(TableName=name, Key=key, ConsistentRead=consistent)["Item"]
        assert item["v"] == {"N": "1"}


def test_a_transaction_is_in_a_backup_as_a_whole_or_not_at_all(client, tables, back_up, only_stator):
    cuts = []
    with Transfers(client, tables.make()) as transfers:
        for _ in range(3):
            transfers.more()
            cuts.append((list(transfers.acknowledged), back_up(transfers.table)))
        for number, (acknowledged, arn) in enumerate(cuts):
            available(client, arn)
            cuts[number] = (arn, acknowledged, list(transfers.begun))
    targets = [tables.new_name() for _ in cuts]
    for target, (arn, *_) in zip(targets, cuts):
        client.restore_table_from_backup(TargetTableName=target, BackupArn=arn)
    for target, (_, acknowledged, begun) in zip(targets, cuts):
        active(client, target)
        transfers.check(target, acknowledged, begun)


def test_command_line(client, endpoint, sources, tables):
    aws = command_line(endpoint)
    source, target = sources["numbers"], tables.new_name()
    arn = aws("create-backup", "--table-name", source, "--backup-name", "by-hand")["BackupDetails"]["BackupArn"]
    available(client, arn)
    listed = aws("list-backups", "--table-name", source)["BackupSummaries"]
    assert arn in [entry["BackupArn"] for entry in listed]
    aws("restore-table-from-backup", "--target-table-name", target, "--backup-arn", arn)
    active(client, target)
    assert items_of(client, target) == items_of(client, source)
    assert aws("delete-backup", "--backup-arn", arn)["BackupDescription"]["BackupDetails"]["BackupStatus"] == "DELETED"


def test_backups_exports_and_imports_consume_no_capacity(object_store, own_node):
    client, bucket = own_node.client, object_store.new_bucket()
    keys = {"KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}]}
    keys["AttributeDefinitions"] = [{"AttributeName": "pk", "AttributeType": "S"}]
    client.create_table(TableName="source", BillingMode="PAY_PER_REQUEST", **keys)
    active(client, "source")
    for number in range(10):
        client.put_item(TableName="source", Item={"pk": {"S": str(number)}})
    client.get_item(TableName="source", Key={"pk": {"S": "1"}}, ConsistentRead=True)
    switch_recovery(client, "source", True)
    arn = client.create_backup(TableName="source", BackupName="any")["BackupDetails"]["BackupArn"]
    available(client, arn)
    client.restore_table_from_backup(TargetTableName="restored", BackupArn=arn)
    table = client.describe_table(TableName="source")["Table"]["TableArn"]
    export = client.export_table_to_point_in_time(TableArn=table, S3Bucket=bucket)["ExportDescription"]["ExportArn"]
    assert export_ended(client, export)["ItemCount"] == 10
    object_store.put(bucket, "items.json", as_json({"Item": {"pk": {"S": "a"}}}).encode())
    begun = begin_import(client, "imported", bucket, "items.json", "DYNAMODB_JSON")
    assert import_ended(client, begun["ImportArn"])["ImportedItemCount"] == 1
    active(client, "restored")
    # Ten puts and one read, and nothing besides.
    consumed = lambda kind, name: own_node.metric(f"stator_consumed_{kind}_capacity_units_total", table=name)
    assert (consumed("write", "source"), consumed("read", "source")) == (10, 1)
    for name in ("restored", "imported"):
        assert (consumed("write", name), consumed("read", name)) == (0, 0)
