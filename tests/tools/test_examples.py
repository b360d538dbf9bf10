"""The programs in `examples/` run as a user runs them, and each keeps the promise that it teaches."""

import contextlib
import json
import os
import random
import select
import socket
import subprocess
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone

import pytest
from conftest import ROOT, conformance
from harness import DaxProxy, DevNode, free_ports

EXAMPLES = ROOT / "examples"
sys.path.append(str(EXAMPLES))

import common  # noqa: E402
import large_values  # noqa: E402
import move_from_dynamodb_local as mover  # noqa: E402
import one_to_many  # noqa: E402
import optimistic_locking  # noqa: E402
import payments  # noqa: E402
import sessions  # noqa: E402
import stream_reader  # noqa: E402

pytestmark = pytest.mark.extended

DEADLINE_SECONDS = 60
HOUR = 3600


@pytest.fixture(scope="module", autouse=True)
def environment():
    """The variables that the demo prints, without an endpoint, and no other AWS settings of this machine."""
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            patch.delenv(name)
        patch.setenv("AWS_DEFAULT_REGION", conformance.REGION)
        patch.setenv("AWS_ACCESS_KEY_ID", "local")
        patch.setenv("AWS_SECRET_ACCESS_KEY", "local")
        patch.setenv("AWS_CONFIG_FILE", os.devnull)
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        yield


def node_with(folder, *flags):
    with DevNode(folder, *flags) as running:
        yield running.url


@pytest.fixture(scope="module")
def hasty(tmp_path_factory):
    """A node that closes shards and looks for expired items every second."""
    yield from node_with(tmp_path_factory.mktemp("hasty"), "--stream-shard-seconds=1", "--ttl-scan-seconds=1")


@pytest.fixture(scope="module")
def forgetful(tmp_path_factory):
    """A node whose streams keep their records for a second."""
    yield from node_with(tmp_path_factory.mktemp("forgetful"), "--stream-retention-seconds=1")


@pytest.fixture(scope="module")
def moto(environment):
    """Another implementation of DynamoDB, and an S3."""
    from moto.server import ThreadedMotoServer

    (port,) = free_ports(1)
    server = ThreadedMotoServer("127.0.0.1", port, verbose=False)
    server.start()
    yield f"http://127.0.0.1:{port}"
    server.stop()


@pytest.fixture
def client(node):
    return common.connect(endpoint=node)


@pytest.fixture
def other(node):
    """A second client, without the faults that a test gives to the first."""
    return common.connect(endpoint=node)


@pytest.fixture
def run(tmp_path):
    def run_example(name, endpoint, *arguments, status=0, **variables):
        done = subprocess.run(
            [sys.executable, EXAMPLES / f"{name}.py", *arguments],
            env={**os.environ, "AWS_ENDPOINT_URL": endpoint, **variables},
            cwd=tmp_path,
            capture_output=True,
            text=True,
            timeout=2 * DEADLINE_SECONDS,
        )
        assert done.returncode == status and "Traceback" not in done.stderr, done.stdout + done.stderr
        return done.stderr if status else done.stdout

    return run_example


def unique():
    return f"example-{uuid.uuid4().hex}"


def wait_until(condition):
    for _ in common.attempts(DEADLINE_SECONDS):
        if condition():
            return


def lose_first_answer(client, operation, meanwhile=lambda: None):
    """The server executes the next such call. Then `meanwhile` runs, and the SDK retries as after a lost answer.

    The attempts have no invocation id, so each of them counts, as on DynamoDB. The examples must be right there too.
    """
    lost = []

    def drop_invocation_id(request, **_):
        del request.headers["amz-sdk-invocation-id"]

    def retry_once(**_):
        if lost:
            return None
        lost.append(operation)
        meanwhile()
        return 0

    client.meta.events.register(f"before-send.dynamodb.{operation}", drop_invocation_id)
    client.meta.events.register_first(f"needs-retry.dynamodb.{operation}", retry_once)
    return lost


def after_first(client, operation, meanwhile):
    """Runs `meanwhile` between the next such call and whatever the caller does with its answer."""
    waiting = [meanwhile]
    client.meta.events.register(f"after-call.dynamodb.{operation}", lambda **_: waiting and waiting.pop()())


def scan(client, table, **parameters):
    pages = client.get_paginator("scan").paginate(TableName=table, **parameters)
    return sorted(pages.search("Items"), key=lambda item: (item["pk"]["S"], int(item["sk"]["N"])))


# All examples

# What each program prints through a cache, as in the demo.
PRINTED = {
    "sessions": ["3 hours the user is ann", "5.5 hours the user is None", "table: True", "logout the user is None"],
    "optimistic_locking": ["the page has 40 lines and version 40"],
    "one_to_many": ["25 orders: order#2025-03-01", "10 orders: order#2025-01-10", "finds Ann and 60 orders"],
    "payments": ["once: already paid, already paid, already paid, paid\n", "ann has 300 cents, bob has 700"],
    "large_values": ["in the item\nreport is read back unchanged: True", "object\nphoto is read back unchanged: True"],
    "cache_in_front": [
        "GetItem: miss, price 10\n  GetItem: hit, price 10\n  Query: miss, price 10\n",
        "GetItem: hit, price 20\n  Query: miss, price 20\n",
        "GetItem: miss, price 30\n  GetItem with ConsistentRead: bypass, price 30\n",
    ],
}
PROGRAMS = [*PRINTED, "stream_reader", "move_from_dynamodb_local"]
# tests/tests/kind/docker.rs runs it.
NEEDS_DOCKER = "with_testcontainers"


def test_every_example_is_tested_and_listed():
    assert {path.stem for path in EXAMPLES.glob("*.py")} - {"common", "demo"} == {*PROGRAMS, NEEDS_DOCKER}
    assert all(f"({name}.py)" in (EXAMPLES / "README.md").read_text() for name in [*PROGRAMS, NEEDS_DOCKER])


@pytest.mark.parametrize("name", PRINTED)
def test_an_example_runs_twice(run, node, cache, name):
    for _ in range(2):
        printed = run(name, cache, *([node] if name == "cache_in_front" else []))
        assert all(part in printed for part in PRINTED[name]), printed


@pytest.mark.parametrize("name", PROGRAMS)
def test_without_an_endpoint_an_example_calls_nobody(run, name):
    # If the program did call Amazon, the call would end at this proxy.
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        arguments = [url] if name in ("cache_in_front", "move_from_dynamodb_local") else []
        assert "set AWS_ENDPOINT_URL" in run(name, "", *arguments, status=1, https_proxy=url, no_proxy="")
        assert not select.select([proxy], [], [], 0)[0]


def test_the_cache_example_shows_stale_answers_without_the_coherent_mode(run, node, tmp_path):
    with DaxProxy("dev", tmp_path / "cache", node, data=None) as cache:
        printed = run("cache_in_front", cache.url, node)
    assert "GetItem: hit, price 20\n  Query: hit, price 10\n" in printed
    assert "GetItem: hit, price 20\n  GetItem with ConsistentRead: bypass, price 30\n" in printed


def test_the_cache_example_notices_that_there_is_no_cache(run, node):
    assert "is not a cache" in run("cache_in_front", node, node, status=1)


# Sessions


def test_an_expired_session_is_refused_before_it_is_deleted(client):
    sessions.set_up(client)
    now = int(time.time())
    used, unused = (sessions.log_in(client, "ann", now) for _ in range(2))
    assert sessions.user_of(client, used, now + 2 * HOUR - 1) == "ann"
    assert sessions.user_of(client, used, now + 3 * HOUR) == "ann"
    assert sessions.user_of(client, unused, now + 2 * HOUR) is None
    assert "Item" in client.get_item(TableName=sessions.TABLE, Key=sessions.key_of(unused))


def test_the_server_deletes_expired_sessions(hasty):
    client = common.connect(endpoint=hasty)
    sessions.set_up(client)
    fresh, old = (sessions.log_in(client, "ann", time.time() - age) for age in (0, 3 * HOUR))
    wait_until(lambda: "Item" not in client.get_item(TableName=sessions.TABLE, Key=sessions.key_of(old)))
    assert sessions.user_of(client, fresh, time.time()) == "ann"


def test_extending_a_session_does_not_undo_a_logout(client, other):
    sessions.set_up(client)
    token = sessions.log_in(client, "ann", time.time())
    after_first(client, "GetItem", lambda: sessions.log_out(other, token))
    assert sessions.user_of(client, token, time.time() + HOUR) is None
    assert "Item" not in other.get_item(TableName=sessions.TABLE, Key=sessions.key_of(token))


# Optimistic locking


@pytest.fixture
def page(other):
    common.create_table(other, optimistic_locking.TABLE, "id")
    return unique()


def append(client, page, letters):
    return sum(optimistic_locking.edit(client, page, lambda text, more=letter: text + more) for letter in letters)


@pytest.mark.parametrize("before", ["", "x"])
def test_a_writer_who_was_overtaken_starts_again(client, other, page, before):
    append(other, page, before)
    after_first(client, "GetItem", lambda: append(other, page, "b"))
    assert append(client, page, "a") == 1
    assert optimistic_locking.read(other, page)["text"]["S"] == f"{before}ba"


@pytest.mark.parametrize("later", [0, optimistic_locking.WRITES_REMEMBERED - 1])
def test_an_edit_whose_answer_was_lost_counts_once(client, other, page, later):
    lost = lose_first_answer(client, "PutItem", lambda: append(other, page, "b" * later))
    append(client, page, "a")
    assert lost and optimistic_locking.read(other, page)["text"]["S"] == "a" + "b" * later


def test_an_edit_that_the_item_has_forgotten_is_not_repeated(client, other, page):
    lose_first_answer(client, "PutItem", lambda: append(other, page, "b" * optimistic_locking.WRITES_REMEMBERED))
    with pytest.raises(optimistic_locking.OutcomeUnknownError):
        append(client, page, "a")
    assert optimistic_locking.read(other, page)["text"]["S"].count("a") == 1


# One to many


def leave_writes_unprocessed(client):
    """Has every BatchWriteItem write at most seven items, like a table that is short of capacity."""

    def hold_back(params, context, **_):
        ((table, writes),) = params["RequestItems"].items()
        params["RequestItems"] = {table: writes[:7]}
        context["left"] = {table: writes[7:]} if writes[7:] else {}

    def give_back(parsed, context, **_):
        parsed["UnprocessedItems"] = context["left"]

    client.meta.events.register("before-parameter-build.dynamodb.BatchWriteItem", hold_back)
    client.meta.events.register("after-call.dynamodb.BatchWriteItem", give_back)


def test_orders_survive_unprocessed_writes_and_short_pages(client):
    common.create_table(client, one_to_many.TABLE, "customer", "entry")
    leave_writes_unprocessed(client)
    customer, placed = unique(), datetime.now(timezone.utc)
    # A page of 1 MB holds about twenty of these.
    note = {"note": {"S": "x" * 50_000}}
    orders = [one_to_many.order_item(customer, f"{number:02}", placed, 1) | note for number in range(40)]
    profile = {"customer": {"S": customer}, "entry": {"S": "profile"}}
    common.put_items(client, one_to_many.TABLE, [profile, *orders])

    first, cursor = one_to_many.newest_orders(client, customer, 30)
    second, end = one_to_many.newest_orders(client, customer, 30, cursor)
    assert (len(first), end) == (30, None)
    assert first + second == orders[::-1]
    assert one_to_many.customer_with_orders(client, customer) == (profile, orders)


# Payments


@pytest.fixture
def accounts(other):
    payments.set_up(other)
    return payments.open_account(other, 100), payments.open_account(other, 0)


def balances(client, accounts):
    return [payments.balance(client, account) for account in accounts]


def test_a_payment_counts_once_without_the_help_of_a_token(client, accounts):
    tokens = []
    client.meta.events.register(
        "before-send.dynamodb.TransactWriteItems",
        lambda request, **_: tokens.append(json.loads(request.body)["ClientRequestToken"]),
    )
    lose_first_answer(client, "TransactWriteItems")
    payment = unique()
    assert payments.pay(client, payment, *accounts, 40) == payments.Outcome.PAID
    assert payments.pay(client, payment, *accounts, 40) == payments.Outcome.ALREADY_PAID
    # The server does not know the last token, just as it does not know any token after ten minutes.
    assert tokens[0] == tokens[1] != tokens[-1]
    with pytest.raises(ValueError, match="different payment"):
        payments.pay(client, payment, *accounts, 41)
    assert balances(client, accounts) == [60, 40]


def test_concurrent_payments_neither_repeat_nor_overdraw(client, accounts):
    sent = [payment for _ in range(15) for payment in [unique()] * 2]
    with ThreadPoolExecutor(6) as pool:
        outcomes = list(pool.map(lambda payment: payments.pay(client, payment, *accounts, 10), sent))
    assert outcomes.count(payments.Outcome.PAID) == outcomes.count(payments.Outcome.ALREADY_PAID) == 10
    assert balances(client, accounts) == [0, 100]


def test_a_refused_payment_moves_nothing(client, accounts):
    assert payments.pay(client, unique(), *accounts, 101) == payments.Outcome.NOT_COVERED
    assert payments.pay(client, unique(), accounts[0], "nobody", 1) == payments.Outcome.NO_SUCH_PAYEE
    with pytest.raises(ValueError, match="positive"):
        payments.pay(client, unique(), *accounts, -1)
    assert balances(client, accounts) == [100, 0]


# The stream reader


class Counter:
    """A table whose one item counts up, so that its stream has to say 1, 2, 3 and so on."""

    def __init__(self, endpoint):
        self.tables, self.streams = common.connect(endpoint=endpoint), common.connect("dynamodbstreams", endpoint)
        self.table, self.count = unique(), 0
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        common.create_table(self.tables, self.table, "id", StreamSpecification=stream)
        common.create_table(self.tables, stream_reader.CHECKPOINTS, "reader", "shardId")
        self.arn = self.tables.describe_table(TableName=self.table)["Table"]["LatestStreamArn"]

    def add(self, times, **more):
        for _ in range(times):
            self.count += 1
            self.tables.put_item(TableName=self.table, Item={"id": {"S": "a"}, "n": {"N": str(self.count)}, **more})

    def shards(self):
        return self.streams.describe_stream(StreamArn=self.arn)["StreamDescription"]["Shards"]

    def reader(self):
        return stream_reader.Reader(self.tables, self.streams, self.arn, "test")

    def read_to_end(self, reader):
        seen = []

        def has_the_last():
            reader.poll(lambda record: seen.append(int(record["dynamodb"]["NewImage"]["n"]["N"])))
            return self.count in seen

        wait_until(has_the_last)
        return seen


def test_a_second_run_of_the_reader_prints_only_new_changes(run, cache):
    for _ in range(2):
        assert [line.split()[0] for line in run("stream_reader", cache).splitlines()] == ["INSERT", "MODIFY", "REMOVE"]


def test_the_reader_finishes_parents_before_children(hasty, monkeypatch):
    counter = Counter(hasty)
    for generation in (1, 2):
        counter.add(5)
        wait_until(lambda count=generation: sum("ParentShardId" in shard for shard in counter.shards()) >= count)
    counter.add(5)
    monkeypatch.setattr(stream_reader, "BATCH_RECORDS", 2)
    counter.streams.meta.events.register(
        "before-parameter-build.*.DescribeStream", lambda params, **_: params.update(Limit=2)
    )
    counter.streams.meta.events.register(
        "after-call.*.DescribeStream", lambda parsed, **_: parsed["StreamDescription"]["Shards"].reverse()
    )
    assert counter.read_to_end(counter.reader()) == list(range(1, 16))


def test_the_reader_resumes_after_a_kill(node):
    counter = Counter(node)
    # A pipe holds few of these lines. So the reader is still in its second batch when it is killed.
    counter.add(200, padding={"S": "x" * 4000})
    command = [sys.executable, EXAMPLES / "stream_reader.py", counter.table, "--name=test"]
    with subprocess.Popen(command, env={**os.environ, "AWS_ENDPOINT_URL": node}, stdout=subprocess.PIPE) as process:
        lines = [process.stdout.readline() for _ in range(110)]
        process.kill()
    assert [int(json.loads(line.split(maxsplit=1)[1])["n"]["N"]) for line in lines] == list(range(1, 111))
    assert counter.read_to_end(counter.reader()) == list(range(101, 201))


def test_the_reader_says_when_changes_have_expired(forgetful):
    counter = Counter(forgetful)

    def has_a_checkpoint():
        reader = counter.reader()
        counter.add(1)
        # On a busy machine the record may expire even before this.
        with contextlib.suppress(stream_reader.ChangesLostError):
            reader.poll(lambda _: None)
        return reader.checkpoints

    def refuses():
        try:
            # The handler fails, so that the checkpoint stays where it is.
            counter.reader().poll(lambda _: 1 / 0)
        except ZeroDivisionError:
            return False
        except stream_reader.ChangesLostError:
            return True

    wait_until(has_a_checkpoint)
    counter.add(3)
    wait_until(refuses)


# Moving from DynamoDB Local


def keys(*names):
    return [{"AttributeName": name, "KeyType": kind} for name, kind in zip(names, ("HASH", "RANGE"), strict=False)]


def source_table(source, is_provisioned):
    name = unique()
    units = {"ProvisionedThroughput": {"ReadCapacityUnits": 7, "WriteCapacityUnits": 9}} if is_provisioned else {}
    include = {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["price"]}
    source.create_table(
        TableName=name,
        AttributeDefinitions=[
            {"AttributeName": name, "AttributeType": kind} for name, kind in (("pk", "S"), ("sk", "N"), ("state", "S"))
        ],
        KeySchema=keys("pk", "sk"),
        GlobalSecondaryIndexes=[{"IndexName": "global", "KeySchema": keys("state"), "Projection": include, **units}],
        LocalSecondaryIndexes=[{"IndexName": "local", "KeySchema": keys("pk", "state"), "Projection": include}],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        BillingMode="PROVISIONED" if is_provisioned else "PAY_PER_REQUEST",
        **units,
    )
    common.enable_ttl(source, name, "expiresAt")
    values = {
        "state": {"S": "geöffnet"},
        "price": {"N": "1234567890123456789012345678.9"},
        "nested": {"M": {"list": {"L": [{"NULL": True}, {"BOOL": False}, {"B": b"\0\xff"}, {"SS": ["a"]}]}}},
        # Together more than one page of a Scan.
        "large": {"S": "x" * 30_000},
    }
    common.put_items(source, name, [{"pk": {"S": f"p{n % 7}"}, "sk": {"N": str(n)}, **values} for n in range(40)])
    return name


def test_tables_move_with_indexes_ttl_and_items(run, node, client, moto):
    source = common.connect(endpoint=moto, region_name="eu-west-1")
    names = [source_table(source, is_provisioned) for is_provisioned in (False, True)]
    run("move_from_dynamodb_local", node, moto, "--source-region=eu-west-1", "--source-key-id=old")
    for name, write_units in zip(names, (0, 9), strict=True):
        table = client.describe_table(TableName=name)["Table"]
        for owner in (table, *table["GlobalSecondaryIndexes"]):
            assert owner["ProvisionedThroughput"]["WriteCapacityUnits"] == write_units
        assert table["StreamSpecification"]["StreamViewType"] == "KEYS_ONLY"
        assert client.describe_time_to_live(TableName=name)["TimeToLiveDescription"]["AttributeName"] == "expiresAt"
        items = scan(source, name)
        assert len(items) == 40 and scan(client, name) == items
        entries = [mover.pick(item, "pk", "sk", "state", "price") for item in items]
        assert scan(client, name, IndexName="local") == entries
        wait_until(lambda name=name, entries=entries: scan(client, name, IndexName="global") == entries)

    # What the application has written since the move stays.
    changed = {"pk": {"S": "p0"}, "sk": {"N": "0"}}
    client.put_item(TableName=names[0], Item=changed)
    assert run("move_from_dynamodb_local", node, moto, "--source-region=eu-west-1").count("skipped") == 2
    assert scan(client, names[0])[0] == changed


def test_an_interrupted_move_is_completed(client, other, moto):
    source = common.connect(endpoint=moto)
    name = source_table(source, is_provisioned=False)
    after_first(client, "BatchWriteItem", sys.exit)
    with pytest.raises(SystemExit):
        mover.move(source, client, name)
    assert 0 < len(scan(other, name)) < 40
    leave_writes_unprocessed(other)
    assert mover.move(source, other, name) == "moved"
    assert scan(other, name) == scan(source, name)


def test_a_move_leaves_other_tables_alone(run, node, client, moto):
    name = source_table(common.connect(endpoint=moto), is_provisioned=False)
    common.create_table(client, name, "pk")
    complaints = run("move_from_dynamodb_local", node, moto, "missing", name, status=1)
    assert "missing: not moved" in complaints and "leaves it alone" in complaints
    assert scan(client, name) == []


# Large values


@pytest.fixture
def objects(other, tmp_path):
    common.create_table(other, large_values.TABLE, "id")
    return large_values.Folder(tmp_path / "objects")


def test_large_values_go_to_a_bucket_and_old_ones_are_deleted(run, node, client, moto):
    s3, bucket = common.connect("s3", moto, region_name="us-east-1"), unique()
    s3.create_bucket(Bucket=bucket)
    assert "AWS_ENDPOINT_URL_S3" in run("large_values", node, "--bucket", bucket, status=1)
    run("large_values", node, "--bucket", bucket, AWS_ENDPOINT_URL_S3=moto)
    objects = large_values.Bucket(s3, bucket)
    assert len(large_values.load(client, objects, "photo")) == 1_000_000
    large_values.save(client, objects, "photo", b"small")
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0
    assert objects.get("missing") is None


@pytest.mark.parametrize("is_overtaken", [False, True])
def test_a_save_that_is_sent_twice_leaves_no_broken_pointer(client, other, objects, is_overtaken):
    document, mine, theirs = unique(), random.randbytes(100_000), random.randbytes(100_000)
    lose_first_answer(client, "PutItem", lambda: is_overtaken and large_values.save(other, objects, document, theirs))
    large_values.save(client, objects, document, mine)
    assert large_values.load(other, objects, document) == (theirs if is_overtaken else mine)
    assert len(list(objects.path.iterdir())) == 1


def test_a_reader_follows_a_pointer_that_has_changed(client, other, objects):
    document, new = unique(), random.randbytes(100_000)
    large_values.save(other, objects, document, random.randbytes(100_000))
    after_first(client, "GetItem", lambda: large_values.save(other, objects, document, new))
    assert large_values.load(client, objects, document) == new
    next(objects.path.iterdir()).unlink()
    with pytest.raises(FileNotFoundError):
        large_values.load(client, objects, document)


# The figures of docs/explanation/designing-tables.md


def figures(heading):
    """The numbers in the table under a heading, row by row."""
    section = (
        (ROOT / "docs/explanation/designing-tables.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    )
    rows = [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("|")][2:]
    return [[float(cell.removesuffix(" KB")) for cell in row if cell[0].isdigit()] for row in rows]


def units(call, table, **parameters):
    return call(TableName=table, ReturnConsumedCapacity="TOTAL", **parameters)["ConsumedCapacity"]["CapacityUnits"]


def test_items_cost_what_the_guide_says(client):
    table, measured = unique(), []
    common.create_table(client, table, "k")
    for letter, kilobytes in zip("abcd", (1, 4, 20, 400), strict=True):
        key = {"k": {"S": letter}}
        item = {**key, "f": {"BOOL": False}, "v": {"S": "x" * (kilobytes * 1024 - 5)}}
        flip = {"UpdateExpression": "SET f = :f", "ExpressionAttributeValues": {":f": {"BOOL": True}}}
        put = units(client.put_item, table, Item=item)
        update = units(client.update_item, table, Key=key, **flip)
        read = units(client.get_item, table, Key=key, ProjectionExpression="f")
        measured.append([kilobytes, put, update, read, units(client.get_item, table, Key=key, ConsistentRead=True)])
    assert figures("What a request costs") == measured


def test_indexes_cost_what_the_guide_says(client):
    measured = []
    for projection in (None, "KEYS_ONLY", "ALL"):
        index = {"IndexName": "by-state", "KeySchema": keys("g"), "Projection": {"ProjectionType": projection}}
        with_index = {"extra": [{"AttributeName": "g", "AttributeType": "S"}], "GlobalSecondaryIndexes": [index]}
        table = conformance.create_table(client, **(with_index if projection else {}))
        item = {"pk": {"S": "a"}, "g": {"S": "a"}, "f": {"S": "a"}, "v": {"S": "x" * (4096 - 8)}}
        changes = [{}, {"f": {"S": "b"}}, {"f": {"S": "b"}, "g": {"S": "b"}}]
        measured.append([units(client.put_item, table, Item=item | change) for change in changes])
    assert figures("Indexes and projections") == measured
