"""What the tests of backups, exports and imports share: work that ends some time after its request; whole tables."""

import base64
import contextlib
import gzip
import json
import math
import os
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import create_table

# Seconds that anything may take. The real service needs an hour.
TIMEOUT = int(os.environ.get("STATOR_TEST_TIMEOUT", "60"))
NO_SUCH_NAME = "no-such-table"
# The id of a backup, an export or an import: milliseconds since 1970, and eight hexadecimal digits.
ID = "0[0-9]{13}-[0-9a-f]{8}"


def until(what, condition, timeout=TIMEOUT):
    """What the condition answers, once that is true."""
    deadline = time.monotonic() + timeout
    while True:
        found = condition()
        if found:
            return found
        assert time.monotonic() < deadline, f"not {what} within {timeout} s"
        time.sleep(TIMEOUT / 1200)


def second_after(second):
    """Waits until the clock shows a later second, and returns that."""
    until("a later second", lambda: time.time() >= second + 1.1)
    return int(time.time())


@pytest.fixture
def only_stator(request):
    """For what Stator promises and the service does not."""
    if request.config.getoption("--endpoint"):
        pytest.skip("the service does not promise it")


class Tables:
    """Tables that are deleted in the end."""

    def __init__(self, client):
        self.client = client
        self.names = []

    def make(self, items=(), **settings):
        """Makes a table with these items, and returns its name."""
        name = create_table(self.client, **settings)
        self.names.append(name)
        fill(self.client, name, items)
        return name

    def new_name(self):
        """A name for a table that a restore or an import may make."""
        self.names.append(f"conformance-{uuid.uuid4().hex[:12]}")
        return self.names[-1]

    def delete_all(self):
        for name in self.names:
            until(f"{name} deleted", lambda name=name: self.delete(name))

    def delete(self, name):
        """Whether the table is gone or going: it may still be in use."""
        try:
            self.client.delete_table(TableName=name)
        except self.client.exceptions.ResourceNotFoundException:
            return True
        except self.client.exceptions.ResourceInUseException:
            return False
        return True


@pytest.fixture(scope="module")
def tables(client):
    made = Tables(client)
    yield made
    made.delete_all()


def fill(client, table, items):
    """Puts items, 25 at a time."""
    items = list(items)
    for start in range(0, len(items), 25):
        left = {table: [{"PutRequest": {"Item": item}} for item in items[start : start + 25]]}
        while left:
            left = client.batch_write_item(RequestItems=left)["UnprocessedItems"]


def every_type(**key):
    """An item with every type of value."""
    return {
        **key,
        "text": {"S": "Grüße, 表 \U0001f642\n\"quoted\""},
        "no text": {"S": ""},
        "most digits": {"N": "-12345678901234567890123456789012345678"},
        "smallest": {"N": "1E-130"},
        "largest": {"N": "9.9999999999999999999999999999999999999E+125"},
        "bytes": {"B": b"\x00\xff\n"},
        "no bytes": {"B": b""},
        "yes": {"BOOL": True},
        "no": {"BOOL": False},
        "nothing": {"NULL": True},
        "list": {"L": [{"N": "1"}, {"S": "two"}, {"L": []}, {"M": {}}]},
        "map": {"M": {"a.b": {"M": {"c": {"NS": ["3"]}}}, "$dynamodb_SS": {"S": "a name as in Ion"}}},
        "texts": {"SS": ["a", "b", "表"]},
        "numbers": {"NS": ["-2.5", "0", "10"]},
        "blobs": {"BS": [b"a", b"\x00"]},
    }


def as_json(value):
    """JSON as DynamoDB writes it, with bytes in base64."""
    return json.dumps(value, ensure_ascii=False, default=lambda raw: base64.b64encode(raw).decode())


def in_order(value):
    """An attribute value with its maps and sets in one order, so that equal values look the same."""
    ((kind, content),) = value.items()
    if kind in ("SS", "NS", "BS"):
        content = sorted(content)
    elif kind == "L":
        content = [in_order(element) for element in content]
    elif kind == "M":
        content = whole(content)
    return {kind: content}


def whole(item):
    return {name: in_order(value) for name, value in sorted(item.items())}


def sorted_items(items):
    return sorted((whole(item) for item in items), key=repr)


def items_of(client, table, **scan):
    """All items of a table or an index, in one order."""
    scan.setdefault("ConsistentRead", "IndexName" not in scan)
    pages = client.get_paginator("scan").paginate(TableName=table, **scan)
    return sorted_items(item for page in pages for item in page["Items"])


def active(client, table):
    """The description of a table that a restore or an import makes, once it is ACTIVE."""

    def description():
        try:
            found = client.describe_table(TableName=table)["Table"]
        except client.exceptions.ResourceNotFoundException:
            return None
        return found if found["TableStatus"] == "ACTIVE" else None

    return until(f"{table} ACTIVE", description)


def refused_or_active(client, table, refusal, call, **parameters):
    """Calls what is refused for a table in CREATING, and accepted only once that is ACTIVE."""
    try:
        call(**parameters)
    except client.exceptions.ClientError as error:
        assert error.response["Error"]["Code"] == refusal
    else:
        assert client.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE"


def recovery(client, table):
    """The settings and the window of point-in-time recovery."""
    described = client.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]
    return described["PointInTimeRecoveryDescription"]


def switch_recovery(client, table, on, **more):
    """Switches recovery on or off, as soon as a new table lets it."""
    settled(client, table)
    specification = {"PointInTimeRecoveryEnabled": on, **more}
    answer = client.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=specification)
    return answer["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]


def settled(client, table):
    """Waits until a new table can be backed up."""

    def enabled():
        described = client.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]
        return described["ContinuousBackupsStatus"] == "ENABLED"

    until(f"backups of {table} possible", enabled)


def window_start(client, table):
    """The first whole second that can be restored, once it is known. boto3 sends whole seconds."""
    earliest = until("an earliest time", lambda: recovery(client, table).get("EarliestRestorableDateTime"))
    return math.ceil(earliest.timestamp())


def restorable(client, table, second, timeout=TIMEOUT):
    """Waits until the window of recovery reaches a second."""

    def reached():
        latest = recovery(client, table).get("LatestRestorableDateTime")
        return latest is not None and latest.timestamp() >= second

    until(f"{second} restorable", reached, timeout)


@pytest.fixture(scope="module")
def back_up(client):
    """Begins backups, each as soon as its table can have one, and returns their ARNs. They are deleted in the end."""
    arns = []

    def begin(table, name="conformance"):
        settled(client, table)
        arns.append(client.create_backup(TableName=table, BackupName=name)["BackupDetails"]["BackupArn"])
        return arns[-1]

    yield begin
    gone = client.exceptions.BackupNotFoundException
    for arn in arns:
        with contextlib.suppress(gone, client.exceptions.BackupInUseException):
            client.delete_backup(BackupArn=arn)


def available(client, arn):
    """The description of a backup, once it is AVAILABLE."""

    def description():
        found = client.describe_backup(BackupArn=arn)["BackupDescription"]
        status = found["BackupDetails"]["BackupStatus"]
        assert status in ("CREATING", "AVAILABLE")
        return found if status == "AVAILABLE" else None

    return until(f"{arn} AVAILABLE", description)


def export_ended(client, arn):
    """The description of an export that no longer runs."""

    def description():
        found = client.describe_export(ExportArn=arn)["ExportDescription"]
        return found if found["ExportStatus"] != "IN_PROGRESS" else None

    return until(f"{arn} ended", description)


def exported_lines(store, export):
    """The lines of all files of an export, found as its readers find them."""
    get = lambda key: store.get(export["S3Bucket"], key)
    summary = json.loads(get(export["ExportManifest"]))
    files = [json.loads(line) for line in get(summary["manifestFilesS3Key"]).splitlines()]
    return [line.decode() for file in files for line in gzip.decompress(get(file["dataFileS3Key"])).splitlines()]


def exported_items(store, export):
    """The items of a full export as DynamoDB JSON, in one order."""
    return sorted_items(from_json(json.loads(line)["Item"]) for line in exported_lines(store, export))


def from_json(item):
    """An item as boto3 returns it, with bytes for base64."""
    return {name: value_from_json(value) for name, value in item.items()}


def value_from_json(value):
    ((kind, content),) = value.items()
    if kind == "B":
        content = base64.b64decode(content, validate=True)
    elif kind == "BS":
        content = [base64.b64decode(element, validate=True) for element in content]
    elif kind == "L":
        content = [value_from_json(element) for element in content]
    elif kind == "M":
        content = from_json(content)
    return {kind: content}


def key_schema(keys):
    """The schema and the definitions of keys: of a partition key, and of a sort key if there is a second one."""
    return {
        "KeySchema": [{"AttributeName": name, "KeyType": role} for name, role in zip(keys, ("HASH", "RANGE"))],
        "AttributeDefinitions": [{"AttributeName": name, "AttributeType": kind} for name, kind in keys.items()],
    }


def begin_import(client, table, bucket, prefix, input_format, keys=(("pk", "S"),), creation=None, **options):
    """Asks for an import into a new table, and returns the answer."""
    creation = {"TableName": table, "BillingMode": "PAY_PER_REQUEST", **key_schema(dict(keys)), **(creation or {})}
    return client.import_table(
        S3BucketSource={"S3Bucket": bucket, **({"S3KeyPrefix": prefix} if prefix else {})},
        InputFormat=input_format,
        TableCreationParameters=creation,
        **options,
    )["ImportTableDescription"]


def import_ended(client, arn):
    """The description of an import that no longer runs."""

    def description():
        found = client.describe_import(ImportArn=arn)["ImportTableDescription"]
        return found if found["ImportStatus"] not in ("IN_PROGRESS", "CANCELLING") else None

    return until(f"{arn} ended", description)


class Transfers:
    """Transactions that go on while a table is backed up. Each gives all items of a group the same new number."""

    GROUPS, WIDTH = 3, 5

    def __init__(self, client, table):
        self.client = client
        self.table = table
        self.begun = [0] * self.GROUPS
        self.acknowledged = [0] * self.GROUPS
        self.ended = threading.Event()
        fill(client, table, (self.item(group, n, 0) for group in range(self.GROUPS) for n in range(self.WIDTH)))

    def item(self, group, n, number):
        return {"pk": {"S": f"transfer-{group}-{n}"}, "group": {"N": str(group)}, "number": {"N": str(number)}}

    def __enter__(self):
        self.pool = ThreadPoolExecutor()
        self.running = [self.pool.submit(self.run, group) for group in range(self.GROUPS)]
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.pool.shutdown()
        for thread in self.running:
            thread.result()

    def run(self, group):
        number = 0
        while not self.ended.is_set():
            number += 1
            self.begun[group] = number
            puts = ({"TableName": self.table, "Item": self.item(group, n, number)} for n in range(self.WIDTH))
            try:
                self.client.transact_write_items(TransactItems=[{"Put": put} for put in puts])
            except self.client.exceptions.TransactionCanceledException as error:
                # After a change of leaders, the transaction before it can still have a lock.
                if not vars(self.client).get("leaders_change"):
                    raise
                assert {reason["Code"] for reason in error.response["CancellationReasons"]} <= {"None", "TransactionConflict"}
                continue
            self.acknowledged[group] = number

    def more(self):
        """Waits until every group has had another transaction."""
        before = list(self.acknowledged)
        until("more transactions", lambda: all(now > then for now, then in zip(self.acknowledged, before)))

    def check(self, table, acknowledged, begun):
        """A restored table has each transaction whole, none before `acknowledged` and none after `begun`."""
        found = [[] for _ in range(self.GROUPS)]
        for item in items_of(self.client, table):
            found[int(item["group"]["N"])].append(int(item["number"]["N"]))
        for numbers, first, last in zip(found, acknowledged, begun):
            assert len(numbers) == self.WIDTH
            assert len(set(numbers)) == 1, f"a transaction is there in part: {found}"
            assert first <= numbers[0] <= last
